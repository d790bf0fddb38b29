// Decides which standbys and readers have a learner of which group, and which nodes vote in group 0. Pure.
#pragma once

#include <map>
#include <set>

#include "ctrl/state.h"

namespace flux::ctrl {

// More voters would make the controller slower, not safer.
inline constexpr size_t kControlVotersMax = 7;

// Returns the next Topology::copies. Readers have every group. Each group has standby_copies standbys, spread over
// regions, then over zones, then by replicas per core; group 0 has all. A group keeps the standbys that it has, unless
// a change is better by that order or takes it off a lost node.
std::map<GroupId, std::set<NodeId>> assign_copies(const Config& config, const api::Topology& topology,
                                                  const std::set<NodeId>& lost);

// Whether a node that a plan takes out of a group only loses its vote: it is a standby or a reader, and stays one.
bool stays_as_learner(const Config& config, const api::Topology& topology, NodeId node);

// Returns the nodes that should vote in group 0; `present` do so now. They are fewer than they could be if the group
// then survives the loss of any region, or else of any zone.
std::set<NodeId> control_voters(const State& state, const std::set<NodeId>& present);

}  // namespace flux::ctrl
