// The decisions of a recovery, made from the surveys of all survivors (docs/design/0025-recovery.md). Pure functions.
#pragma once

#include <map>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "node/control/recovery_calls.h"

namespace flux::node {

// The replicas of one group that run and have a log. They point into the surveys.
using SurvivingReplicas = std::map<NodeId, const ReplicaSurvey*>;
SurvivingReplicas surviving_replicas(std::span<const NodeSurvey> surveys, GroupId group, ConfigNum born);

// Whether the replicas can elect one of them by Raft's own rules, and have the standbys that it needs.
bool can_elect(const SurvivingReplicas& replicas);
// Returns the replica with the newest log, among those that have the newest committed entry. REQUIRES: there is one.
// Of equal logs, one of `preferred` is chosen.
NodeId choose_log(const SurvivingReplicas& replicas, const std::set<NodeId>& preferred = {});
// Returns the fork at the end of the log of `chosen`, with its verdict. The verdict is wrong if a change of the mode
// was forced on the old primary since, which no survivor can know.
api::Fork fork_at(const SurvivingReplicas& replicas, GroupId group, NodeId chosen);
// Returns the leader, if it is followed by a quorum of survivors and by the standbys that it needs, and has applied its
// log; otherwise kNobody.
NodeId settled_leader(const SurvivingReplicas& replicas);

// Returns the fence of an unfinished recovery that kept exactly these nodes, or else a new fence with `random` in its
// id. Both have the forks that were stored so far. kPrecondition if an earlier recovery has excluded one of the nodes.
Result<Fence> next_fence(std::span<const NodeSurvey> surveys, uint64_t random);
// Whether a survivor has a fence whose recovery has not ended.
bool has_open_fence(std::span<const NodeSurvey> surveys);

// Whether the group has applied configurations that the controller has lost, and yet serves just the keys that the
// controller expects of it, beside keyspaces that the controller does not know. Such a group is not torn if the
// recovery is a ctrl::RecoverBehindGroups.
bool can_be_overtaken(const ctrl::State& state, GroupId id, const ReplicaSurvey& leader);
bool serves_unknown_keyspace(const ctrl::State& state, const ReplicaSurvey& leader);

// Describes each way in which the groups' shards contradict each other or the controller. `leaders` has every living
// group that is neither dropped nor overtaken. `forked` are the groups that may have lost committed entries. In a
// failover, a source may be behind the destination of its shard, which then keeps a complete copy, and starts any other
// over.
std::vector<std::string> find_tears(const ctrl::State& state, const std::map<GroupId, const ReplicaSurvey*>& leaders,
                                    const std::set<GroupId>& forked, bool is_failover);

}  // namespace flux::node
