// The interface for operators. A service object belongs to one loop, like KvService.
#pragma once

#include <absl/functional/any_invocable.h>

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/cluster.h"
#include "api/index.h"
#include "api/keyspace.h"
#include "api/replication.h"
#include "api/transactions.h"
#include "api/upgrade.h"
#include "api/users.h"
#include "base/status.h"
#include "base/types.h"

namespace flux::api {

struct Upkeep;  // api/upkeep.h
struct Survey;  // api/survey.h
struct SurveyRequest;

struct PeerProgress {
  NodeId id;
  std::string state;  // probe, replicate, snapshot
  Index match;
  bool recently_active = false;
};

struct GroupStatus {
  GroupId id;
  std::string role;  // leader, follower, candidate, pre_candidate, learner
  Term term;
  NodeId leader;
  Index commit_index;
  Index applied_index;
  Index first_index;  // the oldest entry in the log
  Index last_index;
  Index snapshot_index;
  std::vector<NodeId> voters;
  std::vector<NodeId> learners;
  bool joint = false;
  bool idle = false;  // no requests for a while, so its members send few messages
  uint64_t keys = 0;
  uint64_t shards = 0;
  uint64_t feed_bytes = 0;            // of all change feeds
  Version feed_begin;                 // every feed has all changes since then
  std::vector<PeerProgress> peers;    // leader only
  std::string halted;                 // why the replica has stopped; empty if it has not
  GroupReplication replication = {};  // leader only
  GroupTransactions transactions = {};
  uint64_t evicted_keys = 0;  // by this replica while it led
};

struct Check {
  std::string name;
  bool ok = true;
  std::string detail;
};

struct NodeStatus {
  std::string name;
  std::string cluster_id;
  NodeId node_id;
  std::string version;
  std::string engine;
  std::string fsync;
  std::vector<std::string> warnings;  // unsafe settings and alarms
  ConfigNum config_num;
  std::vector<GroupStatus> groups;
  std::vector<NodeRecord> nodes;  // as this node knows them
  uint64_t memory_used_bytes = 0;
  uint64_t memory_peak_bytes = 0;
  uint64_t memory_max_bytes = 0;
  uint64_t uptime_seconds = 0;
  uint64_t process_id = 0;
  bool draining = false;
  std::map<std::string, uint64_t> keyspaces;   // name -> number of its keys in this node's replicas
  ClusterVersion cluster_version = kVersion1;  // as this node knows it
  std::shared_ptr<const Upkeep> upkeep;        // likewise; null unless the status is a node's
  WallMillis now;
  std::shared_ptr<const Topology> topology = {};  // as `upkeep`
  bool can_evict = false;                         // the node has keys that a policy evicts
  uint64_t disk_free_bytes = UINT64_MAX;          // UINT64_MAX: unknown
};

struct ReplicationStatus {
  Topology topology;
  std::vector<NodeRecord> nodes;
  std::vector<GroupReplication> groups;  // ascending, from group 0
};

struct ExpiryCounts {
  // Name of a keyspace -> its keys with a deadline in this node's replicas; an estimate if there are many.
  std::map<std::string, uint64_t> pending;
  uint64_t expired = 0;  // by the replicas of this node while they led
};

using ExpiriesDone = absl::AnyInvocable<void(ExpiryCounts)>;
using StatusDone = absl::AnyInvocable<void(NodeStatus)>;
using ChecksDone = absl::AnyInvocable<void(std::vector<Check>)>;
using AdminDone = absl::AnyInvocable<void(Status)>;
using ClusterDone = absl::AnyInvocable<void(Result<ClusterView>)>;
using ClusterReplyDone = absl::AnyInvocable<void(ClusterReply)>;
struct RepairStep {
  bool has_worked = false;  // false: nothing was left to do
  Version version;          // of the group
};
using RepairDone = absl::AnyInvocable<void(Result<RepairStep>)>;
using UpgradeDone = absl::AnyInvocable<void(Result<UpgradeStatus>)>;
using CallDone = absl::AnyInvocable<void(Result<std::string>)>;
using ReplicationDone = absl::AnyInvocable<void(Result<ReplicationStatus>)>;
using SurveyDone = absl::AnyInvocable<void(const Status&, const Survey*)>;  // null after an error

// The programs that have calls of their own, each with a right of its own.
enum class Tool : uint8_t { kBackup, kRestore, kRecovery };

class AdminService {
 public:
  virtual ~AdminService() = default;
  virtual void status(StatusDone done) = 0;
  // Costs more than status(). Empty unless the service is a node's.
  virtual void count_expiries(ExpiriesDone done) { done({}); }
  // Finds a keyspace by its name. nullopt if this node knows no keyspace of that name now, or it is reserved.
  virtual std::optional<KeyspaceRef> keyspace(std::string_view name) const = 0;
  // The same for a reserved keyspace (api/system_keys.h). nullopt unless the service is a node's.
  virtual std::optional<KeyspaceRef> reserved_keyspace(std::string_view /*name*/) const { return std::nullopt; }
  // Refuses a keyspace that a client has named by its id, if it is reserved or may be.
  virtual Status check_not_reserved(KeyspaceRef) const { return {}; }
  // Position::timeline of the next write, as far as this node knows.
  virtual uint64_t timeline() const { return 0; }
  // The groups that own parts of a keyspace, as this node knows them now; empty if it has been dropped.
  virtual std::vector<GroupId> groups_of(KeyspaceRef keyspace) const = 0;
  // Whether its groups keep a change feed, or are about to.
  virtual bool has_feed(KeyspaceRef keyspace) const = 0;
  // As this node knows it now. kNoEviction unless the service is a node's.
  virtual EvictionPolicy eviction_of(KeyspaceRef) const { return EvictionPolicy::kNoEviction; }
  // The use of the keyspaces that have a quota. Empty unless the service is a node's.
  virtual std::vector<QuotaUse> quotas() const { return {}; }
  // All nodes understand the requests of this version.
  virtual ClusterVersion cluster_version() const { return kVersion1; }
  // See Topology::is_in_use().
  virtual bool has_topology() const { return false; }
  // Checks whether this node can serve: a leader is known, a linearizable read succeeds, no replica has stopped, and
  // the node is not draining.
  virtual void readiness(ChecksDone done) = 0;
  // Whether more nodes refuse this one than accept it, as after its removal. Thread-safe.
  virtual bool is_shut_out() const { return false; }
  // The cluster as this node knows it, which may be slightly outdated. `num` 0 means the newest configuration. Older
  // ones come without plans and measurements. kNotFound: the configuration is no longer kept, or does not exist yet.
  virtual void cluster(ConfigNum num, ClusterDone done) = 0;
  // As cluster(), but with at most `count` shards, from the one at the place `first` on. Measuring a shard takes time.
  virtual void cluster_part(ConfigNum num, size_t /*first*/, size_t /*count*/, ClusterDone done) {
    cluster(num, std::move(done));
  }
  // Asks every node for its report, and waits about a second for those that are silent. Needs no quorum. kUnsupported
  // unless the service is a node's.
  virtual void survey(const SurveyRequest&, SurveyDone done) { done({ErrorCode::kUnsupported, "ask a node"}, nullptr); }
  // Requests a change. Any node takes it and passes it to the controller. OK means that the controller has committed
  // it. If the change needs a plan, the plan then runs by itself, and cluster() shows its progress.
  virtual void change_cluster(ClusterChange change, ClusterReplyDone done) = 0;
  // Changes users. Answers when this node knows of the change, so the next request here is judged by it.
  virtual void change_users(UserChange change, AdminDone done) = 0;
  // The indexes of all keyspaces, as this node knows them now. Null unless the service is a node's.
  virtual std::shared_ptr<const IndexDefinitions> indexes() const { return nullptr; }
  // Answers when this node knows of the change. This and the next function are kUnsupported unless the service is a
  // node's.
  virtual void change_indexes(IndexChange, AdminDone done) { done(Status(ErrorCode::kUnsupported, "ask a node")); }
  // Answers when this node knows of all changes that the controller had committed before the call.
  virtual void catch_up(AdminDone done) { done(Status(ErrorCode::kUnsupported, "ask a node")); }
  // `target` kNobody: the follower with the most entries.
  virtual void transfer_leader(GroupId group, NodeId target, AdminDone done) = 0;
  // Asks all nodes for their versions. This and the next function are kUnsupported unless the service is a node's.
  virtual void upgrade_status(UpgradeDone done) { done(Status(ErrorCode::kUnsupported, "ask a node")); }
  // Raises the cluster version to the newest one of this node. OK means that the controller has committed it; the
  // groups follow by themselves. May be repeated after any error.
  virtual void finalize_upgrade(AdminDone done) { done(Status(ErrorCode::kUnsupported, "ask a node")); }
  // Does one step of setting back the clock of a group that is far ahead of its leader's. With `raise_to`, see
  // kv::RepairClock. kNotFound: this node has no replica of the group. May be repeated after any error.
  virtual void repair_clock(GroupId, [[maybe_unused]] Version raise_to, RepairDone done) {
    done(Status(ErrorCode::kUnsupported, "ask a node"));
  }
  // Asks the leaders of all groups for the state of their standbys and readers. kUnsupported unless the service is a
  // node's.
  virtual void replication_status(ReplicationDone done) { done(Status(ErrorCode::kUnsupported, "ask a node")); }
  // Carries out an encoded call of a tool (docs/formats/backup.md). kUnsupported unless the service is a node's.
  virtual void call(Tool, std::string /*request*/, CallDone done) {
    done(Status(ErrorCode::kUnsupported, "ask a node"));
  }
  // As change_cluster(). kUnsupported unless the service is a node's.
  virtual void change_member(MemberChange, ClusterReplyDone done) {
    done({.status = Status(ErrorCode::kUnsupported, "ask a node")});
  }
};

}  // namespace flux::api
