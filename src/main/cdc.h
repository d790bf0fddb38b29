// The command `fluxkv cdc`.
#pragma once

#include <CLI/CLI.hpp>
#include <string>
#include <vector>

#include "base/status.h"
#include "main/tool_flags.h"

namespace flux::main {

struct CdcOptions {
  AccessFlags access;
  std::string from;  // a queue or a file; empty: the cluster
  std::string stream{"default"};
  std::string keyspace{"default"};
  std::vector<std::string> to;
  std::string journal;  // empty: a folder with the name of the stream
  uint64_t journal_max = uint64_t{10} << 30;
  LogFlags log;
  std::string config;  // the file that has filled in the others
};

void add_cdc_flags(CLI::App& command, CdcOptions& options);

// Delivers changes until SIGTERM or SIGINT.
Status run_cdc(const CdcOptions& options);

}  // namespace flux::main
