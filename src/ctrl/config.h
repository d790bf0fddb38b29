// A configuration: all nodes, groups and keyspaces, and which group owns which shard, under one number. Value types;
// not thread-safe.
//
// It says where things belong. How far each group has got in following it is in ctrl/state.h.
#pragma once

#include <map>
#include <set>
#include <string>

#include "api/admin_service.h"
#include "ctrl/shard_map.h"

namespace flux::ctrl {

// Limits on the state, on its snapshot and on what a decoder accepts. Removed nodes and groups that are gone count.
inline constexpr size_t kNodesMax = 4'096;
inline constexpr size_t kPresentNodesMax = 1'024;  // those that were not removed: all are members of group 0
inline constexpr size_t kGroupsMax = 16'384;
inline constexpr size_t kPresentNodesOfVersion2 = 64;
inline constexpr size_t kGroupsOfVersion2 = 4'096;
inline constexpr size_t kKeyspacesMax = 1'024;
inline constexpr size_t kShardsMax = 65'536;  // over all keyspaces
inline constexpr size_t kNameBytesMax = 255;  // for names and addresses
inline constexpr size_t kAddressesMax = 16;   // of a node
inline constexpr uint32_t kReplicasMax = 9;
inline constexpr uint32_t kWeightMax = 1'000'000;

enum class NodeState : uint8_t {
  kActive = 1,
  kDraining = 2,  // gets no new replica
  kRemoved = 3,   // permanently: its id is never used again
};
constexpr NodeState last_of(NodeState) { return NodeState::kRemoved; }

struct Node {
  api::NodeRecord record;
  NodeState state = NodeState::kActive;
  uint32_t cores = 1;      // its share of replicas and leaders is proportional
  bool announced = false;  // the node has run and reported its addresses and cores

  static void fields(auto& self, auto& io) { io(self.record, self.state, self.cores, self.announced); }
  bool operator==(const Node&) const = default;
};

enum class GroupState : uint8_t {
  kCreating = 1,  // it has not reported yet that it runs
  kServing = 2,
  kDraining = 3,  // gets no shard and gives its own to other groups
  kGone = 4,      // nodes delete their replicas of it
};
constexpr GroupState last_of(GroupState) { return GroupState::kGone; }

struct Group {
  GroupId id;
  GroupState state = GroupState::kCreating;
  uint32_t weight = 1;  // its share of shards is proportional
  // The configuration that created the group. An id can be used again: a replica on disk from before `born` does not
  // belong to this group.
  ConfigNum born;
  // The voters at creation: the membership before the first entry of its log. Empty if and only if the group is gone.
  std::set<NodeId> founders;
  // Invariants: disjoint; voters is empty if and only if the group is gone; leader is a voter.
  std::set<NodeId> voters;
  std::set<NodeId> learners;
  NodeId leader;  // the voter that should lead, so that leaders are spread; another one may lead now

  bool alive() const { return state != GroupState::kGone; }
  bool has(NodeId node) const { return voters.contains(node) || learners.contains(node); }
  static void fields(auto& self, auto& io) {
    io(self.id, self.state, self.weight, self.born, self.founders, self.voters, self.learners, self.leader);
  }
  bool operator==(const Group&) const = default;
};

struct Config {
  ConfigNum num;  // 0: the empty configuration, before the first command
  std::map<NodeId, Node> nodes;
  std::map<GroupId, Group> groups;
  std::map<KeyspaceId, Keyspace> keyspaces;

  const Node* node(NodeId id) const;
  const Group* group(GroupId id) const;
  const Keyspace* keyspace(KeyspaceId id) const;
  const Keyspace* keyspace(std::string_view name) const;
  // The shard and its keyspace; null if there is no such shard.
  struct Place {
    const Keyspace* keyspace = nullptr;
    const Shard* shard = nullptr;
  };
  Place place(ShardId shard) const;
  size_t shard_count() const;
  // The number of shards that the group owns.
  size_t owned_by(GroupId group) const;

  // OK if the invariants of all parts hold and every id refers to something that exists.
  Status validate() const;
  bool operator==(const Config&) const = default;
};

}  // namespace flux::ctrl
