// The memory and the processors that the system grants this process, for example in a container or a systemd unit.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

namespace flux::main {

struct Resources {
  std::optional<uint64_t> memory_bytes;  // nullopt: no limit
  uint64_t processors = 1;               // a quota of processor time is rounded up
};

// Reads the limits of the process's control groups (version 1 or 2) and of all above them, and its affinity. `root` is
// put before /proc and /sys.
Resources granted_resources(const std::string& root = "");

}  // namespace flux::main
