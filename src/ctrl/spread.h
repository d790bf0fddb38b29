// Decides which node should hold which replicas, from the controller's state. Pure.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <vector>

#include "ctrl/actions.h"
#include "ctrl/state.h"

namespace flux::ctrl {

inline constexpr uint32_t kGroupsByCoresMax = 1'024;

// How many groups to have for this many cores, with this many replicas each: one replica per core.
constexpr uint32_t groups_for(uint64_t cores, uint32_t replicas) {
  return static_cast<uint32_t>(std::clamp<uint64_t>(cores / std::max(1U, replicas), 1, kGroupsByCoresMax));
}
// The groups to add so that the nodes that may get replicas have groups_for() their cores, each with the highest
// replication of any keyspace. None while a group is being created, or if no keyspace is replicated.
ProposeGroups missing_groups(const State& state);

// Returns changes of members, at most one per group, in addition to those that are planned already. The first ones
// bring replicas of lost nodes to other nodes, and the next spread voters over more regions or zones. The rest never
// lower that spread, and are the fewest that even out replicas by the cores of the
// nodes.
//
// A node may get replicas if it has the role of a voter, is active and not silent, and has announced itself. A node
// that is draining or only silent keeps what it has. Where there is a choice, a node that leads too many groups gives
// away a replica of a group that it should lead: leadership moves along.
std::vector<ChangeReplica> balancing_changes(const State& state, size_t changes_max = SIZE_MAX,
                                             ClusterVersion rules = kNewestVersion);

}  // namespace flux::ctrl
