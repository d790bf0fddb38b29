// Runs `fluxctl recover` and `fluxctl promote --force` on the nodes of a scenario.
#pragma once

#include <string>
#include <vector>

#include "backup/recover.h"
#include "scenario.h"

namespace flux::sim {

// Adds the nodes of `keep` to the options. The port of an endpoint is the number of its node. The tool is killed with
// the last of `changes_left` calls; surveys do not count.
Result<backup::RecoveryReport> run_recovery(Nodes& nodes, const std::vector<size_t>& keep,
                                            backup::RecoveryOptions options, size_t changes_left = SIZE_MAX);
// "serves", or the error.
std::string outcome(const Result<backup::RecoveryReport>& report);
// The log, the members and the shards of every replica, for the message of a failure.
std::string describe_replicas(Nodes& nodes);

// Drops the consensus messages of a group to and from a node.
Fate keep_out(Passing& passing, GroupId of, NodeId node);

}  // namespace flux::sim
