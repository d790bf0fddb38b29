// Converts between the controller's types and those of the API.
#pragma once

#include "api/cluster.h"
#include "ctrl/apply.h"
#include "node/control/cluster_state.h"

namespace flux::node {

// Converts a request of an operator to a command of the controller. The message of kInvalidArgument says what is wrong,
// and which values are allowed.
Result<ctrl::Command> to_command(const api::ClusterChange& change, const ClusterState& cluster_state);
ctrl::Command to_command(const api::MemberChange& change);
// For a node that adds itself. It takes the place of a member that was added under its address, if there is one.
Result<ctrl::Command> command_to_enroll(const api::AddNode& node, const ClusterState& cluster_state);
api::ClusterReply to_reply(ctrl::Outcome outcome);

// Describes a configuration for operators. Only the newest one, that of the cluster state, comes with plans.
api::ClusterView describe(const ctrl::Config& config, const ClusterState& cluster_state);

// Adds to each unfinished step why it waits, if the controller knows a reason.
void add_waits(api::ClusterView& view, const ctrl::State& state);

}  // namespace flux::node
