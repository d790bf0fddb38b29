// Lists the writes that a node has and that a failover or a recovery has lost.
#pragma once

#include <string>

#include "base/status.h"

namespace flux::main::ctl {

// Prints JSON lines (docs/operations/replicas.md#lost-writes), and remarks on standard error. `forks_path` has the
// timelines of the cluster as JSON. Changes no file. kCorruption: the log is damaged, and the lines may be incomplete.
Status print_lost_writes(const std::string& data_dir, const std::string& forks_path);

}  // namespace flux::main::ctl
