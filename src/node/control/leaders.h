// Tells the doors which node leads each group, and which configuration is the newest, for clients that route their
// requests themselves. Thread-safe.
#pragma once

#include <deque>
#include <map>
#include <mutex>
#include <shared_mutex>
#include <string>

#include "api/cluster_map.h"
#include "api/slot_owners.h"
#include "node/control/cluster_state.h"

namespace flux::node {

class Leaders final : public api::SlotOwners, public api::ClusterMap {
 public:
  explicit Leaders(const NodeId& self) : self_(self) {}

  // A node that has yet to learn of a move sends clients back to the shard's old group, and clients give up after a few
  // redirections. So a node that has learned of it forwards their commands for this long.
  static constexpr Micros kMoveSpreadTime = Millis(1'000);

  // Returns whether the routes are new. Then call forget_oldest_routes() after kMoveSpreadTime.
  [[nodiscard]] bool set_cluster_state(ClusterStatePtr cluster_state);
  void forget_oldest_routes();
  // Sets the leader that this node's replica of the group knows. kNobody: it knows none.
  void set_leader(GroupId group, NodeId leader);
  void forget_replica(GroupId group);
  // Returns the leader that the replica here knows, otherwise the node that should lead by the cluster state. kNobody
  // if there is no such group.
  NodeId leader_of(GroupId group) const override;
  bool leads(api::KeyspaceRef keyspace, std::string_view key) const override;
  ConfigNum config_num() const override;
  std::string encoded_config() const override;
  std::string encoded_topology() const override;
  uint64_t recovery() const override;
  std::string redirect(Slot slot) const override;
  bool is_in_transition(Slot slot) const override;

 private:
  NodeId find(GroupId group) const;

  const NodeId& self_;
  mutable std::shared_mutex mutex_;
  ClusterStatePtr cluster_state_ = std::make_shared<const ClusterState>();  // guarded by mutex_
  std::map<GroupId, NodeId> leaders_;                                       // guarded by mutex_
  std::deque<std::shared_ptr<const client::RoutingMap>> earlier_routes_;    // guarded by mutex_
};

}  // namespace flux::node
