// The cluster as clients of Redis Cluster see it: masters that own slots, and their replicas.
//
// In Redis a node is either a master or a replica of one master. Here a node leads some groups and follows in others.
// So a node that leads a group with slots is shown as their master. A node that leads none but has a replica of such a
// group is shown as a replica of the group's leader; these are spread evenly over the leaders. Any other node is a
// master without slots.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "api/cluster.h"

namespace flux::server::resp {

struct SlotRange {
  uint16_t first;
  uint16_t last;  // inclusive
  bool operator==(const SlotRange&) const = default;
};

struct ClusterMember {
  NodeId id;
  std::string host;
  uint16_t port = 0;
  uint16_t peer_port = 0;
  NodeId master;                 // the master of this replica; kNobody: this is a master
  std::vector<SlotRange> slots;  // of a master; ascending, as few ranges as possible
  std::vector<NodeId> replicas;  // of a master
  bool has_failed = false;       // the cluster has not heard from the node for a while
};

struct ClusterMap {
  std::vector<ClusterMember> members;  // the nodes that take RESP clients, by id
  uint64_t epoch = 0;                  // the number of the configuration
  uint32_t slots_assigned = 0;
  uint32_t slots_leaderless = 0;  // of the assigned ones; the nodes that are shown as their masters forward requests

  const ClusterMember* find(NodeId id) const;
};

// Shows the keyspace "default" only, and only if it is a hash keyspace: RESP clients that know slots use no other.
ClusterMap cluster_map(const api::ClusterView& view);

// The id of a node as 40 hexadecimal digits.
std::string member_name(NodeId id);

// The text of CLUSTER NODES and of CLUSTER INFO.
std::string cluster_nodes_text(const ClusterMap& map, NodeId self);
std::string cluster_info_text(const ClusterMap& map);

}  // namespace flux::server::resp
