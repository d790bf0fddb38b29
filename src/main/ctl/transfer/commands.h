// The commands `fluxctl import` and `fluxctl export` (docs/design/0035-imports.md). Results go to standard output, and
// progress to the log.
#pragma once

#include <string>
#include <vector>

#include "backup/workspace.h"
#include "main/ctl/commands.h"
#include "main/ctl/transfer/databases.h"
#include "rdb/value_writer.h"

namespace flux::main::transfer {

struct ImportOptions {
  std::vector<std::string> files;
  std::vector<std::string> databases;  // as --db has them
  bool is_dry_run = false;
  bool skips_unsupported = false;

  std::string source;  // the URL of --follow
  std::string source_password_file;
  client::TlsFiles source_tls;
  std::string work_dir = "fluxkv-import";
  bool scans = false;
  bool cuts_over = false;
  bool leaves_source = false;
};

Status import_files(const ctl::Common& common, const ImportOptions& options);
Status import_live(const ctl::Common& common, const ImportOptions& options);

struct ExportOptions {
  std::string file;
  std::vector<std::string> databases;
  rdb::Dialect dialect = rdb::Dialect::kCommon;
  bool replaces = false;
  std::string scratch;  // empty: the directory of the file
};

Status export_file(const ctl::Common& common, const ExportOptions& options);

}  // namespace flux::main::transfer
