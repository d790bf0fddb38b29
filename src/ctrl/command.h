// The commands of the controller. Each is an entry in the log of group 0. Its effect depends on the state at that point
// of the log (ctrl/apply.h).
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "ctrl/config.h"
#include "ctrl/plan.h"
#include "ctrl/state.h"

namespace flux::ctrl {

inline constexpr size_t kCommandBytesMax = 8_MiB;
inline constexpr size_t kReasonBytesMax = 1'024;

// Stands for the next id that no group has had yet.
inline constexpr GroupId kAnyGroup{UINT64_MAX};

struct GroupSpec {
  GroupId id;
  std::set<NodeId> voters;  // empty: the controller chooses `replicas` nodes
  uint32_t replicas = 0;
  uint32_t weight = 1;
  static void fields(auto& self, auto& io) { io(self.id, self.voters, self.replicas, self.weight); }
};

// Creates groups, also under the id of a group that is gone. A new group gets shards once it has reported that it runs.
struct Join {
  std::vector<GroupSpec> groups;
  static void fields(auto& self, auto& io) { io(self.groups); }
};

// Moves all shards of the groups to other groups, then ends the groups. Pins to them are forgotten.
struct Leave {
  std::set<GroupId> groups;
  static void fields(auto& self, auto& io) { io(self.groups); }
};

// Moves a shard. With `pin`, rebalancing leaves the shard in its new group. A move to the shard's own group only
// changes the pin.
struct Move {
  ShardId shard;
  GroupId to;
  bool pin = false;
  static void fields(auto& self, auto& io) { io(self.shard, self.to, self.pin); }
};

// Splits a shard. The shard keeps the keys before `at`; a new shard in the same group begins there.
struct Split {
  ShardId shard;
  std::string at;  // a key in a range keyspace, the start of a slot (2 bytes, big endian) in a hash keyspace
  static void fields(auto& self, auto& io) { io(self.shard, self.at); }
};

// Merges `right` into `left`. `right` must begin where `left` ends and have the same owner.
struct Merge {
  ShardId left;
  ShardId right;
  static void fields(auto& self, auto& io) { io(self.left, self.right); }
};

struct CreateKeyspace {
  std::string name;
  KeyspaceKind kind = KeyspaceKind::kHash;
  uint32_t replication = 1;
  uint32_t slot_ranges = 0;           // hash: the number of shards to begin with
  std::vector<std::string> split_at;  // range: the starts of the second and later shards, ascending
  static void fields(auto& self, auto& io) {
    io(self.name, self.kind, self.replication, self.slot_ranges, self.split_at);
  }
};

struct DropKeyspace {
  std::string name;
  static void fields(auto& self, auto& io) { io(self.name); }
};

// Adds a node that may then join. With id 0 it gets the next id that no node has had yet.
struct AddNode {
  api::NodeRecord record;
  uint32_t cores = 1;
  static void fields(auto& self, auto& io) { io(self.record, self.cores); }
};

// Moves every replica of the node to other nodes.
struct DrainNode {
  NodeId node;
  static void fields(auto& self, auto& io) { io(self.node); }
};

// Removes a node. Refused while a group has a replica there.
struct RemoveNode {
  NodeId node;
  static void fields(auto& self, auto& io) { io(self.node); }
};

// Moves every replica of `node`, which may be dead, to `by`, then removes `node`. A group that has a replica on `by`
// already gets another node instead.
struct ReplaceNode {
  NodeId node;
  NodeId by;
  static void fields(auto& self, auto& io) { io(self.node, self.by); }
};

// Changes the replication of a keyspace. Each group that holds its shards gets as many voters as the highest
// replication among the group's keyspaces.
struct SetReplication {
  std::string keyspace;
  uint32_t replication = 1;
  static void fields(auto& self, auto& io) { io(self.keyspace, self.replication); }
};

// Plans the fewest moves that even out shards over groups, and the fewest changes of members that even out replicas
// over nodes, in addition to those that are planned already. If there is nothing to do, the outcome is OK without a
// plan.
struct Rebalance {
  bool shards = true;
  bool replicas = true;
  static void fields(auto& self, auto& io) { io(self.shards, self.replicas); }
};

struct SetBalance {
  BalanceMode mode = BalanceMode::kOff;
  static void fields(auto& self, auto& io) { io(self.mode); }
};

enum class PlanVerb : uint8_t { kPause = 1, kResume = 2, kCancel = 3 };
constexpr PlanVerb last_of(PlanVerb) { return PlanVerb::kCancel; }

struct ControlPlan {
  PlanId plan;
  PlanVerb verb = PlanVerb::kPause;
  static void fields(auto& self, auto& io) { io(self.plan, self.verb); }
};

// Sent by the group that works on a step. `phase`: kCopying, kReady, kFailed or kUndone; kDone for the switch of group
// 0. If the step is kSettling or kUndoing, its own phase: then only the reason counts. `reason`: why the step failed or
// cannot go on; empty: it goes on.
struct ReportProgress {
  PlanId plan;
  uint32_t step = 0;
  StepPhase phase = StepPhase::kCopying;
  uint64_t bytes_done = 0;
  uint64_t bytes_total = 0;
  uint64_t keys_done = 0;
  std::string reason;
  static void fields(auto& self, auto& io) {
    io(self.plan, self.step, self.phase, self.bytes_done, self.bytes_total, self.keys_done, self.reason);
  }
};

// Makes the next configuration, in which the shard of a ready step belongs to the destination group.
struct HandOver {
  PlanId plan;
  uint32_t step = 0;
  static void fields(auto& self, auto& io) { io(self.plan, self.step); }
};

// Sent by a group that has applied configuration `num` and has settled all its shards in it.
struct Settled {
  GroupId group;
  ConfigNum num;
  static void fields(auto& self, auto& io) { io(self.group, self.num); }
};

// Reports the members of a group. `entry` is the log index of this membership in the group's log; reports of older ones
// are refused.
struct ReportGroup {
  GroupId group;
  Index entry;
  std::set<NodeId> voters;
  std::set<NodeId> learners;
  static void fields(auto& self, auto& io) { io(self.group, self.entry, self.voters, self.learners); }
};

// Sent by a node: its current addresses and its number of cores.
struct AnnounceNode {
  api::NodeRecord record;
  uint32_t cores = 1;
  static void fields(auto& self, auto& io) { io(self.record, self.cores); }
};

// Reports the nodes that the controller's leader has not heard from for a while; it hears from all others. `lost` is
// the part of them that the cluster no longer waits for. See State.
struct ReportSilent {
  std::set<NodeId> nodes;
  std::set<NodeId> lost;
  static void fields(auto& self, auto& io) { io(self.nodes, self.lost); }
  bool operator==(const ReportSilent&) const = default;
};

// Changes how much plans may do at once; 0 leaves a limit as it is.
struct SetLimits {
  PlanLimits limits{.moves_max = 0, .moves_per_group_max = 0, .changes_max = 0};
  static void fields(auto& self, auto& io) { io(self.limits); }
};

// Sets whether groups are added as the cluster gets more cores. Leave turns this off: an operator who removes groups
// decides how many there should be.
struct SetGroups {
  bool by_cores = true;
  static void fields(auto& self, auto& io) { io(self.by_cores); }
};

// Stores users or removes them. Refused if any user has changed since the sender looked.
struct ChangeUsers {
  uint64_t seen = 0;                         // api::Users::revision
  std::map<std::string, std::string> rules;  // by name; empty: removes the user
  static void fields(auto& self, auto& io) { io(self.seen, self.rules); }
};

// Lets all groups keep a change feed of a keyspace within these limits, or ends it.
struct SetFeed {
  std::string keyspace;
  std::optional<api::FeedLimits> limits;  // none: no feed
  static void fields(auto& self, auto& io) { io(self.keyspace, self.limits); }
};

// Raises the cluster version. Refused if the cluster has a node that is not among `pinned`.
struct SetVersion {
  ClusterVersion version;
  std::set<NodeId> pinned;  // the nodes whose data directories no older binary opens any more
  static void fields(auto& self, auto& io) { io(self.version, self.pinned); }
};

// Gives the name and the peer address of a silent node to a new node, which then replaces it as in ReplaceNode. Until
// it is removed, the old one is called NAME~ID.
struct RenewNode {
  NodeId node;
  static void fields(auto& self, auto& io) { io(self.node); }
};

// Gives the cluster its first timeline. Without effect if it has one.
struct BeginTimeline {
  api::TimelineId id;
  WallMillis time;
  static void fields(auto& self, auto& io) { io(fixed(self.id), self.time); }
};

struct ReportBackup {
  api::RepositoryId repository;
  api::BackupReport report;
  static void fields(auto& self, auto& io) { io(fixed(self.repository), self.report); }
};

struct ForgetBackups {
  api::RepositoryId repository;  // 0: all
  static void fields(auto& self, auto& io) { io(fixed(self.repository)); }
};

// Begins a whole restore, or notes its progress.
struct NoteRestore {
  uint64_t step = 0;  // api::Upkeep::restore_steps during this restore
  api::OpenRestore restore;
  static void fields(auto& self, auto& io) { io(self.step, self.restore); }
};

// Ends a whole restore. The users change with the same command, because the sender may lose its rights by them.
struct EndRestore {
  uint64_t step = 0;
  api::TimelineId timeline;  // 0: the restore was cancelled
  WallMillis time;
  std::map<std::string, std::string> users;  // as in ChangeUsers
  static void fields(auto& self, auto& io) { io(self.step, fixed(self.timeline), self.time, self.users); }
};

// Ends a recovery: begins its timeline, removes all nodes but the survivors, and gives up the plans.
struct Recover {
  api::Timeline timeline;
  std::set<NodeId> survivors;
  std::vector<ReportGroup> groups;  // the members of each group that is not dropped, as they are now
  std::set<NodeId> promoted = {};   // the survivors that get the role of voters; empty: all, if none has that role
  static void fields(auto& self, auto& io) { io(self.timeline, self.survivors, self.groups, self.promoted); }
};

struct SetScrub {
  uint64_t every_ms = 0;  // 0: only on request
  static void fields(auto& self, auto& io) { io(self.every_ms); }
};

struct RequestScrub {
  std::optional<GroupId> group;  // none: all groups
  static void fields(auto& self, auto& io) { io(self.group); }
};

// The answers of a group's replicas to a kv::Check. See api::ScrubRecord.
struct ReportScrub {
  GroupId group;
  ConfigNum born;
  WallMillis time;
  Index index;
  std::set<NodeId> voters;
  std::map<NodeId, uint64_t> hashes;
  std::map<NodeId, std::string> damage;
  static void fields(auto& self, auto& io) {
    io(self.group, self.born, self.time, self.index, self.voters, self.hashes, self.damage);
  }
};

// Decides a comparison in which no majority has agreed.
struct TrustReplica {
  GroupId group;
  NodeId node;
  static void fields(auto& self, auto& io) { io(self.group, self.node); }
};

// Sent by a node whose replica differed at `index`, and has the state of a trusted one now.
struct ReportRepair {
  GroupId group;
  NodeId node;
  Index index;
  static void fields(auto& self, auto& io) { io(self.group, self.node, self.index); }
};

// Adds a standby or a reader.
struct AddNodeAs {
  AddNode node;
  api::NodeRole role = api::NodeRole::kStandby;
  static void fields(auto& self, auto& io) { io(self.node, self.role); }
};

// See api::SetRole.
struct SetRole {
  NodeId node;
  api::NodeRole role = api::NodeRole::kVoter;
  static void fields(auto& self, auto& io) { io(self.node, self.role); }
};

// Sent by a node: its region and its zone.
struct AnnounceSite {
  NodeId node;
  api::Site site;
  static void fields(auto& self, auto& io) { io(self.node, self.site); }
};

// See api::SetMode.
struct SetMode {
  ReplicationMode mode = ReplicationMode::kAsync;
  uint64_t fence_after_ms = 0;
  bool is_forced = false;
  static void fields(auto& self, auto& io) { io(self.mode, self.fence_after_ms, self.is_forced); }
};

struct SetStandbyCopies {
  uint32_t copies = api::kStandbyCopiesUsual;
  static void fields(auto& self, auto& io) { io(self.copies); }
};

struct PreferLeaders {
  std::vector<std::string> regions;
  static void fields(auto& self, auto& io) { io(self.regions); }
};

// Begins a switchover to these nodes. It replaces one that cannot be cancelled any more.
struct Promote {
  std::set<NodeId> nodes;
  static void fields(auto& self, auto& io) { io(self.nodes); }
};

// Lets all groups keep an index of a keyspace. Without effect if the index exists with this id.
struct CreateIndex {
  std::string keyspace;
  api::IndexDefinition index;  // its own keyspace does not count
  static void fields(auto& self, auto& io) { io(self.keyspace, self.index); }
};

// Without effect if there is no such index.
struct DropIndex {
  api::IndexId id = 0;
  static void fields(auto& self, auto& io) { io(self.id); }
};

// The unique fields of an index have no repeated value.
struct ConfirmIndex {
  api::IndexId id = 0;
  static void fields(auto& self, auto& io) { io(self.id); }
};

// See api::SetEviction.
struct SetEviction {
  std::string keyspace;
  api::EvictionPolicy policy = api::EvictionPolicy::kNoEviction;
  static void fields(auto& self, auto& io) { io(self.keyspace, self.policy); }
};

// Begins an import in these keyspaces, or notes its progress.
struct NoteImport {
  uint64_t seen = 0;  // api::Upkeep::import_steps, so that a late copy of the command closes nothing
  std::set<KeyspaceId> keyspaces;
  api::OpenImport import;
  uint32_t replaces = 0;  // the id of an import whose keyspaces it takes over
  bool fences = false;    // counts as a step, so that groups refuse the loads that were sent earlier
  static void fields(auto& self, auto& io) { io(self.seen, self.keyspaces, self.import, self.replaces, self.fences); }
};

// Opens the keyspaces of an import to their clients. Without effect if there is no such import.
struct EndImport {
  uint32_t id = 0;
  std::set<KeyspaceId> keyspaces = {};  // empty: all
  static void fields(auto& self, auto& io) { io(self.id, self.keyspaces); }
};

// Makes a draining node active again, and cancels its drain if that is under way. Refused while the node is replaced.
struct UndrainNode {
  NodeId node;
  static void fields(auto& self, auto& io) { io(self.node); }
};

// See api::SetQuota.
struct SetQuota {
  api::SetQuota wanted;
  static void fields(auto& self, auto& io) {
    io(self.wanted.keyspace, self.wanted.bytes, self.wanted.keys, self.wanted.rate);
  }
};

// A Recover of a controller that has lost configurations which these groups have applied. The numbers of its
// configurations go on above theirs, and the groups then take their shards as the controller knows them.
struct RecoverBehindGroups {
  Recover recover;  // drops no group
  std::map<GroupId, ConfigNum> applied;
  static void fields(auto& self, auto& io) { io(self.recover, self.applied); }
};

// Gives a node that was added without a name (api::unstarted_name) the one under which it has started. A voter then
// gets its copies, as with PromoteMember.
struct StartMember {
  NodeId node;
  std::string name;
  static void fields(auto& self, auto& io) { io(self.node, self.name); }
};

// Makes a reader or a standby a voter. Stores of etcd, and the keyspaces that all other voters have, get one more copy.
struct PromoteMember {
  NodeId node;
  static void fields(auto& self, auto& io) { io(self.node); }
};

// Drains a node for its removal. Unlike with DrainNode, keyspaces get fewer copies if too few voters remain.
struct RemoveMember {
  NodeId node;
  static void fields(auto& self, auto& io) { io(self.node); }
};

// Sets the node that should lead a group.
struct ChooseLeader {
  GroupId group;
  NodeId node;
  static void fields(auto& self, auto& io) { io(self.group, self.node); }
};

// The order is the format: append new commands at the end, never remove one.
using CommandBody =
    std::variant<Join, Leave, Move, Split, Merge, CreateKeyspace, DropKeyspace, AddNode, DrainNode, RemoveNode,
                 ReplaceNode, SetReplication, Rebalance, SetBalance, ControlPlan, ReportProgress, HandOver, Settled,
                 ReportGroup, AnnounceNode, ReportSilent, SetLimits, SetGroups, ChangeUsers, SetFeed, SetVersion,
                 RenewNode, BeginTimeline, ReportBackup, ForgetBackups, NoteRestore, EndRestore, Recover, SetScrub,
                 RequestScrub, ReportScrub, TrustReplica, ReportRepair, AddNodeAs, SetRole, AnnounceSite, SetMode,
                 SetStandbyCopies, PreferLeaders, Promote, CreateIndex, DropIndex, ConfirmIndex, SetEviction,
                 NoteImport, EndImport, UndrainNode, SetQuota, api::SettingChange, RecoverBehindGroups, StartMember,
                 PromoteMember, RemoveMember, ChooseLeader>;

struct Command {
  // The configuration that the sender has looked at: the command is refused if there is a newer one. 0: any.
  ConfigNum expected;
  CommandBody body;
  static void fields(auto& self, auto& io) { io(self.expected, self.body); }
};

std::string encode_command(const Command& command);
// kTooLarge, kUnsupported, or kCorruption unless the bytes are exactly one command.
Result<Command> decode_command(std::string_view bytes);
// The version that the cluster must have before the command is proposed.
ClusterVersion version_needed(const Command& command);
// "move", "split", ...: for log lines.
std::string_view name_of(const Command& command);

}  // namespace flux::ctrl
