// The YAML file of etcd's --config-file.
#pragma once

#include <map>
#include <string>

#include "base/status.h"

namespace flux::main {

// Values by the names of flags, as they would be written on a command line.
using EtcdFlags = std::map<std::string, std::string, std::less<>>;

// kInvalidArgument names the path, and the line if it can. Keys that are no flag of etcd are returned, too.
Result<EtcdFlags> read_etcd_config(const std::string& text, const std::string& path);

}  // namespace flux::main
