// The parts of the command recover that a failover uses, too.
#pragma once

#include <string>
#include <vector>

#include "backup/recover.h"
#include "main/ctl/commands.h"

namespace flux::main::ctl {

// The --endpoints, with those first that answer at once. A frozen node then does not hold up the search for survivors.
Result<std::vector<env::Address>> survivor_endpoints(const Common& common);
// `common` must outlive the result.
backup::Recovery::Dial survivor_dial(const Common& common);
// As Recovery::examine(), but a refused login names the flags that help.
Result<backup::RecoveryReport> examine(const Common& common, backup::Recovery& recovery);

// "-" for 0.
std::string time_text(uint64_t millis);
// The name of a node, or its id if the name is not known.
std::string name_in(const backup::RecoveryReport& report, NodeId id);
// Says which transactions over groups the recovery may keep in part. Prints nothing if it can tear none.
void print_torn_transactions(const backup::RecoveryReport& report);
void print_json(const backup::RecoveryReport& report);

}  // namespace flux::main::ctl
