// Collects the facts by which the doctor judges a cluster.
#pragma once

#include "doctor/facts.h"
#include "doctor/stop_check.h"
#include "server/loop_services.h"

namespace flux::server {

// Takes little more than a second, also without a quorum. Calls `done` on the loop of `services`. kUnsupported: they
// are not those of a node.
void gather_facts(const LoopServices& services, absl::AnyInvocable<void(Result<doctor::Facts>)> done);

// Asks all nodes whether they are ready, and judges the stop of the node with this name or id.
void gather_stop_verdict(api::AdminService& admin, std::string node,
                         absl::AnyInvocable<void(Result<doctor::StopVerdict>)> done);

}  // namespace flux::server
