// Checks what must hold between the nodes of a cluster at any time. Each core checks its own state
// (src/raft/invariants.h). This checks all of them together, after every turn in which a group did something, and the
// messages that they send.
#pragma once

#include <fmt/core.h>

#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "ctrl/config.h"
#include "entry_order.h"
#include "log_oracle.h"
#include "node/replica/observer.h"
#include "node/replica/replica.h"
#include "promises.h"
#include "raft/update.h"
#include "replay.h"

namespace flux::sim {

// The invariants of one group.
class GroupInvariants {
 public:
  using Report = std::function<void(std::string)>;
  // Called when a replica has halted although its process goes on.
  using Halted = std::function<void(NodeId, const Status&)>;
  // Returns what the clock of a running node shows now, whether or not the node reads it.
  using ClockOf = std::function<MonoTime(NodeId)>;
  GroupInvariants(GroupId id, const api::StateLimits& limits, const Report& report, const Halted& halted,
                  const ClockOf& clock)
      : id_(id),
        limits_(limits),
        report_([id, report](std::string problem) { report(fmt::format("group {}: {}", id, problem)); }),
        halted_(halted),
        clock_(clock),
        replay_(id, limits),
        oracle_(report_),
        promises_(report_) {}

  void applied(node::Replica& replica, const Entry& entry);
  void stepped(node::Replica& replica);
  void stopped(node::Replica& replica, bool is_forked);
  void sending(node::Replica& replica, const raft::Message& message);

  void ended(NodeId node) { seen_[node].running = false; }
  void closed(NodeId node) {
    ended(node);
    promises_.left(node);
  }
  void damaged(NodeId node) { seen_[node].damaged = true; }
  node::Replica* replica_of(NodeId node) { return seen_[node].running ? seen_[node].replica : nullptr; }
  // An additional replica, made from the log alone.
  Replay& replay() { return replay_; }
  Index newest() const { return oracle_.newest(); }
  const raft::Membership& membership_at(Index index) const { return oracle_.membership_at(index); }
  // All entries that were applied anywhere, from index 1 on.
  const std::vector<Entry>& log() const { return log_; }
  // At most so many replicas besides a leader have had this entry on their disks.
  size_t copies_max(Index index) const;
  uint64_t role_changes() const { return role_changes_; }
  bool has_rotted = false;        // some replica, at some time
  std::set<NodeId> called_wrong;  // by a scrub, at some time

 private:
  struct Seen {
    node::Replica* replica = nullptr;
    bool running = false;
    bool damaged = false;
    Term term;
    Index commit;
    Index applied;
    Index persisted;
    Index membership;
    EntryId base;
    EntryId last;
    raft::Role role = raft::Role::kFollower;
  };
  void check_leader(const raft::Core& core, const Seen& before);
  void check_leases(const raft::Core& leader);
  void check_state(node::Replica& replica);

  const GroupId id_;
  const api::StateLimits limits_;
  const Report report_;
  const Halted halted_;
  const ClockOf clock_;
  Replay replay_;
  std::vector<Entry> log_;
  LogOracle oracle_;
  Promises promises_;
  std::map<NodeId, Seen> seen_;  // for a node that is down: its last state
  // For each node, the highest index at which its durable log has ended with an entry of each term.
  std::map<NodeId, std::map<Term, Index>> durable_ends_;
  std::map<Term, NodeId> leaders_;
  uint64_t role_changes_ = 0;
};

// The invariants of all groups, and of their shards.
class Invariants final : public node::Observer {
 public:
  using Report = GroupInvariants::Report;
  using Halted = GroupInvariants::Halted;
  using ClockOf = GroupInvariants::ClockOf;
  Invariants(const api::StateLimits& limits, Report report, Halted halted, ClockOf clock)
      : limits_(limits), report_(std::move(report)), halted_(std::move(halted)), clock_(std::move(clock)) {}

  void applied(node::Replica& replica, const Entry& entry) override;
  void stepped(node::Replica& replica) override;
  void sending(node::Replica& replica, const raft::Message& message) override {
    if (!is_forked_) of(replica.id()).sending(replica, message);
  }
  void closed(node::Replica& replica) override { of(replica.id()).closed(replica.core().id()); }

  // The process of the node has ended: its next process may start from an older state.
  void ended(NodeId node) {
    for (auto& [id, group] : groups_) group->ended(node);
  }
  // No turn of a loop may take longer than other groups and clients can be expected to wait.
  void check_longest_work(NodeId node, Micros work) const {
    if (work > Millis(50)) report_(fmt::format("work has held a loop of node {} for {} ms", node, work / Millis(1)));
  }
  // The disk of the node has lost data. What the node had made durable before still counts.
  void damaged(NodeId node) {
    damaged_.insert(node);
    for (auto& [id, group] : groups_) group->damaged(node);
  }
  GroupInvariants& of(GroupId group);
  // The groups that have been active.
  std::vector<GroupId> groups() const;
  // Checks that at most one group serves each slot, as far as the logs have been applied (I14).
  void check_owners();
  void check_versions();
  // Checks at the end of a run that exactly one group serves each key, and that no living group holds keys of a shard
  // that it does not own. A group that is gone may still have keys to erase.
  void check_conservation(const std::vector<GroupId>& alive, const ctrl::Config& config);

  // Is called when a group first erases a range of keys, and after a fork whenever a replica may have done so.
  std::function<void()> on_erasure = [] {};

  const EntryOrder& order() const { return order_; }

  // A recovery begins another timeline. From now on each replica is only checked by itself, and the logs and replays
  // here stay as they are.
  void fork() { is_forked_ = true; }
  bool is_forked() const { return is_forked_; }

  uint64_t entries() const;
  uint64_t role_changes() const;

 private:
  const api::StateLimits limits_;
  const Report report_;
  const Halted halted_;
  const ClockOf clock_;
  std::set<NodeId> damaged_;
  std::map<GroupId, std::unique_ptr<GroupInvariants>> groups_;
  // The group that served a shard last, and the highest version that it may have given to a key of the shard.
  struct Served {
    GroupId group;
    Version version;
    bool given = false;  // the group has given the shard away: its later versions do not concern the shard
  };
  std::map<ShardId, Served> served_;
  EntryOrder order_;
  bool is_forked_ = false;
};

// The states that the groups had at earlier entries. For each group, the indexes that are asked for must not go back.
class PastStates {
 public:
  PastStates(Invariants& invariants, const api::StateLimits& limits) : invariants_(invariants), limits_(limits) {}
  // REQUIRES: the entry is in GroupInvariants::log().
  Replay& at(GroupId group, Index index);

 private:
  Invariants& invariants_;
  const api::StateLimits limits_;
  std::map<GroupId, Replay> replays_;
};

}  // namespace flux::sim
