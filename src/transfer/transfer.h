// Import and export (docs/design/0035-imports.md). Results go to standard output, and progress to the log.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "rdb/value_writer.h"
#include "tool/common.h"
#include "transfer/databases.h"

namespace flux::transfer {

struct ImportOptions {
  std::vector<std::string> files;
  std::vector<std::string> databases;  // as --db has them
  bool is_dry_run = false;
  bool skips_unsupported = false;

  std::string source;  // the URL of --follow
  std::string source_password;
  client::TlsFiles source_tls;
  std::string work_dir = "fluxkv-import";
  bool scans = false;
  bool cuts_over = false;
  bool leaves_source = false;
};

Status import_files(const tool::Common& common, const ImportOptions& options);
Status import_live(const tool::Common& common, const ImportOptions& options);
// Takes the users of one ACL file, or of the source.
Status import_users(const tool::Common& common, const ImportOptions& options);

struct ExportOptions {
  std::string file;
  std::vector<std::string> databases;
  rdb::Dialect dialect = rdb::Dialect::kCommon;
  bool replaces = false;
  std::string scratch;  // empty: the directory of the file
  // Is called with the new directory that holds a copy of the data until the export ends.
  std::function<void(const std::string&)> on_directory;
  std::string store = {};                   // the keyspace of an etcd store, which is written instead of the databases
  std::vector<std::string> documents = {};  // patterns of the keys whose JSON objects and arrays become documents
};

Status export_file(const tool::Common& common, const ExportOptions& options);

}  // namespace flux::transfer
