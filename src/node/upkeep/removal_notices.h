// Keeps dialling the nodes that a recovery or a failover has removed, until each has answered. The greeting tells a
// node that the cluster has gone on without it, so that an old primary stops as soon as it can be reached.
//
// Owned by the loop of group 0.
#pragma once

#include <map>
#include <memory>

#include "base/lifetime.h"
#include "net/peer_link.h"
#include "node/upkeep/parts.h"

namespace flux::node {

class RemovalNotices {
 public:
  explicit RemovalNotices(const UpkeepParts& parts) : parts_(parts) {}

  // Call it after each change of the cluster state.
  void follow(const ClusterState& cluster_state);

 private:
  std::unique_ptr<net::PeerLink> dial(NodeId node, const env::Address& address, api::TimelineId recovery);

  const UpkeepParts parts_;
  std::map<NodeId, std::unique_ptr<net::PeerLink>> links_;  // null: the node needs no notice any more
  Lifetime lifetime_;
};

}  // namespace flux::node
