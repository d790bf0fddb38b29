// The cluster as its controller sees it, and the changes that operators can request. Value types.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "api/eviction.h"
#include "api/feed.h"
#include "api/topology.h"
#include "base/status.h"
#include "base/types.h"

namespace flux::api {

// The protocols under which nodes can be reached. Others may follow without a change of any format.
namespace protocol {
inline constexpr std::string_view kPeer = "peer";
inline constexpr std::string_view kResp = "resp";
inline constexpr std::string_view kHttp = "http";
inline constexpr std::string_view kWire = "wire";
inline constexpr std::string_view kGrpc = "grpc";
}  // namespace protocol

// HOST:PORT by protocol.
using Addresses = std::map<std::string, std::string, std::less<>>;

// The addresses of a node of which only the one for other nodes is known.
inline Addresses peer_only(std::string_view address) {
  Addresses addresses;
  if (!address.empty()) addresses.emplace(protocol::kPeer, address);
  return addresses;
}

struct NodeRecord {
  NodeId id;
  std::string name;
  Addresses addresses;
  // Copies of four addresses, for programs of cluster version 0. They are made with the record, when it is decoded, and
  // by copy_addresses(). They are neither stored nor compared.
  std::string peer_address{address(protocol::kPeer)};
  std::string resp_address{address(protocol::kResp)};
  std::string http_address{address(protocol::kHttp)};
  std::string wire_address{address(protocol::kWire)};

  // Empty: the node does not offer the protocol, or has not announced itself yet.
  std::string_view address(std::string_view protocol) const {
    const auto found = addresses.find(protocol);
    return found == addresses.end() ? std::string_view() : std::string_view(found->second);
  }
  void copy_addresses() { *this = NodeRecord{id, std::move(name), std::move(addresses)}; }
  static void fields(auto& self, auto& io) {
    io(self.id, self.name, self.addresses);
    if constexpr (requires { self.copy_addresses(); }) self.copy_addresses();  // the record is being read
  }
  bool operator==(const NodeRecord& other) const {
    return id == other.id && name == other.name && addresses == other.addresses;
  }
};

// A member that a client of etcd has added has no name until it starts. No node can be started with the one that it has
// meanwhile.
inline std::string unstarted_name(std::string_view peer_address) { return "unstarted=" + std::string(peer_address); }
inline bool is_unstarted(std::string_view name) { return name.starts_with("unstarted="); }

// The limits of a keyspace (docs/design/0040-quotas.md). 0: none.
struct KeyspaceQuota {
  uint64_t bytes = 0;
  uint64_t keys = 0;
  uint64_t rate = 0;  // requests a second
  static void fields(auto& self, auto& io) { io(self.bytes, self.keys, self.rate); }
  bool operator==(const KeyspaceQuota&) const = default;
};
struct QuotaUse {
  std::string keyspace;
  KeyspaceQuota limit;
  KeyspaceQuota used;
  bool is_complete = false;  // every group has reported, so `used` is more than a lower bound
  bool evicts = false;       // the keyspace gives up keys instead of refusing writes
  bool is_full() const {
    return (limit.bytes != 0 && used.bytes >= limit.bytes) || (limit.keys != 0 && used.keys >= limit.keys);
  }
};

// The settings that the cluster keeps for its nodes. Only the programs know what they mean.
struct StoredSettings {
  struct Value {
    std::string text;
    uint64_t revision = 0;  // that stored it
    static void fields(auto& self, auto& io) { io(self.text, self.revision); }
    bool operator==(const Value&) const = default;
  };
  using Values = std::map<std::string, Value>;  // by the name of the flag
  uint64_t revision = 0;                        // the number of changes so far
  std::map<NodeId, Values> of;                  // kNobody: of all nodes
  // No text: removes the value.
  void change(NodeId node, const std::string& name, const std::optional<std::string>& text) {
    of[node][name] = {.text = text.value_or(""), .revision = ++revision};
    if (!text) of[node].erase(name);
    if (of[node].empty()) of.erase(node);
  }
  static void fields(auto& self, auto& io) { io(self.revision, self.of); }
  bool operator==(const StoredSettings&) const = default;
};
struct SettingChange {
  NodeId node;  // kNobody: all nodes
  std::string name;
  std::optional<std::string> value;  // none: removes the stored one
  static void fields(auto& self, auto& io) { io(self.node, self.name, self.value); }
};

// --- The cluster in one configuration --------------------------------------------------------------------------------

struct NodeView {
  NodeRecord record;
  std::string state;  // active, draining, removed
  uint32_t cores = 1;
  uint64_t replicas = 0;  // of groups; the controller's replicas do not count
  uint64_t leaders = 0;   // groups that the node should lead
  bool silent = false;    // the controller's leader has not heard the node for a while
  bool lost = false;      // silent for so long that its replicas move to other nodes
  NodeRole role = NodeRole::kVoter;
  Site site = {};
};

struct GroupView {
  GroupId id;
  std::string state;  // creating, serving, draining, gone
  uint32_t weight = 1;
  std::vector<NodeId> voters;
  std::vector<NodeId> learners;
  NodeId leader;  // as far as the answering node knows; kNobody: not known
  uint64_t shards = 0;
  ConfigNum settled;  // the newest configuration that the group has carried out
  ConfigNum changed;  // the newest one that affects the group; above `settled` while a shard is handed over
};

struct ShardView {
  ShardId id;
  std::string keyspace;
  std::string start;  // encoded key, inclusive
  std::string end;    // exclusive; empty: the end of the keyspace
  GroupId group;
  bool pinned = false;
  // The shard's state in the answering node's replica of the group: serving, pulling, be_pulling, gcing or staged;
  // empty if the node has no replica. `keys` and `bytes` are estimates from this replica, or 0.
  std::string state;
  uint64_t keys = 0;
  uint64_t bytes = 0;
  uint64_t operations_per_second = 0;
};

struct KeyspaceView {
  KeyspaceId id;
  std::string name;
  std::string kind;  // hash, range
  uint32_t replication = 1;
  uint64_t shards = 0;
  std::optional<FeedLimits> feed;  // none: the keyspace has no change feed
  EvictionPolicy eviction = EvictionPolicy::kNoEviction;
};

struct StepView {
  std::string what;  // "shard 3: group 1 -> 2", "group 1: +node 4 -node 2"
  ShardId shard;     // the shard that moves; 0 if members change
  GroupId group;     // the group that gets a new replica; 0 if none does
  std::string phase;
  uint64_t bytes_done = 0;
  uint64_t bytes_total = 0;
  uint64_t keys_done = 0;
  std::string reason;  // why the step failed or was undone, or what it waits for
  NodeId added = {};   // the node that gets that replica
};

struct PlanView {
  uint64_t id = 0;
  std::string kind;
  std::string state;
  std::vector<StepView> steps;
};

// Limits of what plans may do at the same time.
struct PlanLimits {
  uint32_t moves = 0;            // shards that change their group
  uint32_t moves_per_group = 0;  // of these, shards that one group gives away or receives
  uint32_t member_changes = 0;   // groups that change their members
};

struct ClusterView {
  ConfigNum config;
  std::string balance;           // off, shards, load
  bool groups_by_cores = false;  // new groups are added when the cluster gets more cores
  PlanLimits limits;
  std::vector<NodeView> nodes;
  std::vector<GroupView> groups;  // the controller's own, group 0, comes first
  std::vector<KeyspaceView> keyspaces;
  std::vector<ShardView> shards;  // ordered by keyspace, then by key
  std::vector<PlanView> plans;
  ReplicationMode mode = ReplicationMode::kAsync;
  uint64_t fence_after_ms = 0;
  uint32_t standby_copies = kStandbyCopiesUsual;
  std::vector<std::string> leader_regions = {};
};

// --- Changes that operators can request ------------------------------------------------------------------------------

struct AddNode {
  std::string name;
  std::string peer_address;
  uint32_t cores = 1;
  NodeRole role = NodeRole::kVoter;
};
// Moves all replicas of the node to other nodes, as a plan.
struct DrainNode {
  NodeId node;
};
// Lets a drained node hold replicas again, and cancels a drain that is under way. Needs cluster version 3.
struct UndrainNode {
  NodeId node;
};
// Refused with kPrecondition while a group still needs the node.
struct RemoveNode {
  NodeId node;
};
// Moves all replicas of `node`, which may be dead, to `by`, then removes `node`. Runs as a plan. If `by` is `node`,
// which must then be silent, a new node with its name and its peer address takes its place.
struct ReplaceNode {
  NodeId node;
  NodeId by;
};
// Creates a group. id 0: the next free id. If `voters` is empty, the controller chooses `replicas` nodes; replicas 0
// means the replication of the default keyspace.
struct AddGroup {
  GroupId id;
  std::vector<NodeId> voters;
  uint32_t replicas = 0;
  uint32_t weight = 1;
};
// Moves all shards of the group to other groups, then ends the group. Runs as a plan.
struct RemoveGroup {
  GroupId group;
};
// Moves a shard to another group. With `pin`, rebalancing leaves the shard there.
struct MoveShard {
  ShardId shard;
  GroupId to;
  bool pin = false;
};
// Splits a shard. It keeps the keys before the encoded key `at`; a new shard begins there.
struct SplitShard {
  ShardId shard;
  std::string at;
};
struct MergeShards {
  ShardId left;
  ShardId right;
};
struct CreateKeyspace {
  std::string name;
  std::string kind = "hash";
  uint32_t replication = 0;           // 0: like the default keyspace
  uint32_t shards = 0;                // for kind hash; 0: as many per group as the default keyspace starts with
  std::vector<std::string> split_at;  // for kind range
};
struct DropKeyspace {
  std::string name;
};
struct SetReplication {
  std::string keyspace;
  uint32_t replication = 1;
};
// Lets all groups keep a change feed of the keyspace within these limits, or ends it.
struct SetFeed {
  std::string keyspace;
  std::optional<FeedLimits> limits;  // none: no feed
};
// Sets which keys the keyspace gives up when memory is short. kUnsupported at a node with the RocksDB engine.
struct SetEviction {
  std::string keyspace;
  EvictionPolicy policy = EvictionPolicy::kNoEviction;
};
// Plans moves that spread shards evenly over groups, and membership changes that spread replicas evenly over nodes.
struct Rebalance {};
struct SetBalance {
  std::string mode;  // off, shards, load
};
// Turns the automatic adding of groups on or off: the controller adds groups when the cluster gets more cores.
// RemoveGroup turns it off.
struct SetGroups {
  bool by_cores = true;
};
// A limit of 0 stays as it is.
struct SetLimits {
  PlanLimits limits;
};
struct ControlPlan {
  uint64_t plan = 0;
  std::string verb;  // pause, resume, cancel
};

// Forgets the report of a backup, with its alarm and the log that is kept for it. Repository 0: all reports.
struct ForgetBackups {
  uint64_t repository = 0;
};
// Sets how often the replicas of each group are compared; 0: only on request.
struct SetScrub {
  uint64_t every_ms = 0;
};
// Compares the replicas of a group soon. kNoGroup: those of all groups.
struct RequestScrub {
  GroupId group = kNoGroup;
};
// Repairs the replicas of a group that differ from the one on `node`, where no majority agrees.
struct TrustReplica {
  GroupId group;
  NodeId node;
};

// Changes the role of a node. Its votes move to other nodes, or its learners become voters, as a plan.
struct SetRole {
  NodeId node;
  NodeRole role = NodeRole::kVoter;
};
// With `is_forced` the groups do not wait for the standbys that the old mode needs, and count only those that answer.
struct SetMode {
  ReplicationMode mode = ReplicationMode::kAsync;
  uint64_t fence_after_ms = 0;
  bool is_forced = false;
};
struct SetStandbyCopies {
  uint32_t copies = kStandbyCopiesUsual;
};
struct PreferLeaders {
  std::vector<std::string> regions;  // the best first; empty: any
};
// A switchover, as a plan: the nodes, or the standbys of the region, become the voters, and the voters become standbys.
struct Promote {
  std::vector<NodeId> nodes;
  std::string region;
};

// These three need cluster version 3. A limit that is absent stays as it is, and 0 ends it.
struct SetQuota {
  std::string keyspace;
  std::optional<uint64_t> bytes = {};
  std::optional<uint64_t> keys = {};
  std::optional<uint64_t> rate = {};
};
// Refused if a node that answers cannot take the value.
struct SetSetting {
  std::string name;
  std::string value;
  NodeId node = {};  // kNobody: all nodes
};
struct ResetSetting {
  std::string name;
  NodeId node = {};
};

using ClusterRequest =
    std::variant<AddNode, DrainNode, RemoveNode, ReplaceNode, AddGroup, RemoveGroup, MoveShard, SplitShard, MergeShards,
                 CreateKeyspace, DropKeyspace, SetReplication, SetFeed, Rebalance, SetBalance, SetGroups, SetLimits,
                 ControlPlan, ForgetBackups, SetScrub, RequestScrub, TrustReplica, SetRole, SetMode, SetStandbyCopies,
                 PreferLeaders, Promote, SetEviction, UndrainNode, SetQuota, SetSetting, ResetSetting>;

struct ClusterChange {
  ClusterRequest request;
  // The configuration on which the operator based this request. The request is refused if there is a newer one. 0: any.
  ConfigNum expected;
  bool is_preview = false;  // nothing changes, and the reply tells whether the controller would refuse
};

// The changes that only clients of etcd request. They need cluster version 4.
struct MemberChange {
  enum class Kind : uint8_t {
    kPromote,  // a node gets a vote, and the keyspaces that all voters have get one more copy
    kRemove,   // a node is drained for its removal, also if keyspaces then have fewer copies
    kLead,     // the node should lead the group from now on
  };
  Kind kind = Kind::kPromote;
  NodeId node;
  GroupId group = {};
};

struct ClusterReply {
  Status status;
  ConfigNum config;   // the newest configuration, after the change
  uint64_t plan = 0;  // the plan that the change started; 0: none
  NodeId node;        // AddNode: the id it got
  GroupId group;      // AddGroup: the id it got
  std::string note;   // more information for people
};

}  // namespace flux::api
