// The changes of a group's membership that follow from the topology: its standbys and readers, its commit rule, and a
// switchover (docs/design/0026-standbys.md). Pure functions for the leader of any group, also of group 0.
#pragma once

#include <optional>

#include "ctrl/command.h"
#include "node/control/cluster_state.h"
#include "node/replica/admission.h"
#include "raft/core.h"

namespace flux::node {

// Returns the rule of a mode for those of `standbys` that have caught up. kUnavailable: the mode needs one, and none
// has.
Result<raft::CommitRule> rule_for_answering(const raft::Core& leader, ReplicationMode mode, uint64_t fence_after_ms,
                                            const std::set<NodeId>& standbys, MonoTime now);

// Returns the change by force that an operator has asked for, unless the group has made it. The leader may be blocked.
std::optional<raft::ConfigChange> forced_change(const raft::Core& leader, GroupId group, const api::Topology& topology,
                                                MonoTime now);

// Returns the change that gives the node the vote of a standby, which then counts in its place. None if no standby
// votes.
std::optional<raft::ConfigChange> exchange_with_standby(const raft::Core& leader, NodeId node,
                                                        const std::set<NodeId>& standbys, MonoTime now);

struct StandbyWork {
  // REQUIRES: the cluster state is as new as that of all earlier leaders. An older one may have the roles reversed.
  std::optional<raft::ConfigChange> change;
  std::optional<ctrl::ReportProgress> report;  // for the step of a switchover
  bool is_switching = false;                   // the members must not be changed in any other way
};
// REQUIRES: the newest membership is committed.
StandbyWork next_standby_work(const raft::Core& leader, GroupId group, const ClusterState& cluster_state,
                              const Admission& admission, MonoTime now);

// Whether all standbys that count and have caught up have the log up to `index`.
bool streaming_standbys_have(const raft::Core& leader, Index index, MonoTime now);
// Returns a standby of the group that lacks the log up to `index` and is not lost; kNobody if there is none.
NodeId standby_behind(const raft::Core& leader, GroupId group, const ClusterState& cluster_state, Index index,
                      MonoTime now);

}  // namespace flux::node
