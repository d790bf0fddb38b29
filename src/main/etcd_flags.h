// `fluxkv etcd`: a server that takes etcd's flags and its ETCD_* variables, besides its own.
#pragma once

#include <string>
#include <vector>

#include "main/settings.h"

namespace flux::main {

// For the log, once it is configured.
struct EtcdFlagNotes {
  std::vector<std::string> harmless;
  std::vector<std::string> warnings;
};

// Sets the flags of `settings`, which are a server's.
Result<EtcdFlagNotes> read_etcd_flags(const std::vector<std::string>& arguments, char** environment,
                                      Settings& settings);

// A server that stands in for etcd cannot go without its RESP and HTTP doors. This gives them ports of loopback, and
// closes gRPC, unless a setting says otherwise. Call it when the settings are complete.
Status keep_other_doors_private(Settings& settings);

// For the help.
std::string etcd_flags_text();

}  // namespace flux::main
