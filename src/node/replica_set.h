// Starts and removes the replicas of this node, so that they match the cluster state.
//
// Each start and each removal is recorded in the ReplicaList first. So a restart can complete it after a crash, and the
// node never forgets a vote.
//
// Owned by the loop of group 0.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <vector>

#include "base/lifetime.h"
#include "node/control/cluster_state.h"
#include "node/control/leaders.h"
#include "node/router.h"
#include "node/storage/engines.h"
#include "node/storage/replica_list.h"
#include "node/worker.h"

namespace flux::node {

class ReplicaSet {
 public:
  // All references outlive it.
  ReplicaSet(NodeShared& shared, Workers& workers, const std::vector<std::unique_ptr<Router>>& routers,
             Engines& engines, Leaders& leaders, const ctrl::History& history, ReplicaList list);

  // Opens the replicas that the data directory has. Call it before the loops run.
  Status open();
  // Starts and removes replicas to match this cluster state, the newest one.
  void reconcile(ClusterStatePtr cluster_state);

 private:
  Status open_replica(GroupId group, const ReplicaRecord& record, bool promised);
  void begin(const ctrl::Group& group);

  // The steps in which a replica is removed. remove() and note_removal() run on the loop of group 0, the others on the
  // loop of the group's worker.
  void remove(GroupId group, bool group_is_gone);
  void ask_to_leave(GroupId group);
  void stay(GroupId group);
  void leave(GroupId group, MonoTime began);
  void note_removal(GroupId group, const HardState& last_hard_state);
  void delete_replica(GroupId group);
  void await_deleted(GroupId group, wal::Lsn removed);

  // Deletes the data that an earlier replica of the group has left on the disk.
  Status delete_leftovers(GroupId group);

  NodeShared& shared_;
  Workers& workers_;
  const std::vector<std::unique_ptr<Router>>& routers_;
  Engines& engines_;
  Leaders& leaders_;
  const ctrl::History& history_;  // the controller's, on the loop of group 0
  ReplicaList list_;
  ClusterStatePtr cluster_state_ = std::make_shared<const ClusterState>();
  std::set<GroupId> present_;   // groups whose replica runs, or has left data on the disk
  std::set<GroupId> removing_;  // groups whose replica is being removed, or asks whether it may be
  bool waits_for_space_ = false;
  Lifetime lifetime_;
};

}  // namespace flux::node
