// The context that all parts of a replica share: its consensus core, its state machine, and whether it runs. It knows
// none of the parts.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <algorithm>
#include <functional>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "base/rng.h"
#include "node/replica/replica_host.h"

namespace flux::node {

// The refusal of a group whose leader lacks the standbys that the mode needs.
Status standbys_are_silent();

// The facts that a replica needs about its node and the cluster state.
struct ClusterFacts {
  ConfigNum newest;                          // 0 until the cluster has version 2: then positions name no configuration
  ConfigNum changed;                         // the newest one that changed the shards of the group
  uint64_t timeline = 0;                     // see api::Position
  bool is_recovering = false;                // the log may be on a later timeline already
  bool keeps_log_for_silent = false;         // the log has room for the entries that silent followers lack
  Micros silent_replay_max = Micros::max();  // if those take longer to apply, a snapshot is the faster way
  bool syncs_log = true;                     // before it acknowledges an entry
  std::vector<Index> backups_need_after;     // the log keeps the entries after these, as far as it has them
};

// The worker's notes about a replica.
struct WorkerRecord {
  // Whether the replica is in each of the worker's lists.
  bool is_awake = false;
  bool waits_for_disk = false;
  bool holds_requests = false;
  bool gathers = false;
  env::TimerId timer;
  MonoTime timer_at = MonoTime::infinite();
  bool has_put_off_tick = false;
  MonoTime shorten_not_before;  // after a failure to save the state
  uint64_t snapshot_bytes = 0;  // size of the newest snapshot that this process has saved or loaded
  uint64_t snapshots_taken = 0;
  bool is_founder = false;  // the replica knows its first members without a snapshot
  // As of the last round of eviction in which the replica could be read.
  uint64_t data_bytes = 0;
  uint64_t evictable_bytes = 0;
};

class ReplicaContext {
 public:
  struct Events {
    std::function<void()> wake;             // see ReplicaHost
    std::function<void()> holds_requests;   // likewise
    std::function<void(raft::Event)> step;  // see Replica
    std::function<void()> halted;           // all requests must fail
  };
  struct Origin {
    GroupId id;
    ConfigNum born;                            // the configuration that created the group
    kv::SystemStateMachine* system = nullptr;  // the controller, for group 0 only; null: the group holds shards
  };

  ReplicaContext(ReplicaHost& host, Origin origin, std::unique_ptr<engine::Engine> engine, Rng rng, Events events);

  ReplicaHost& host() const { return host_; }
  GroupId id() const { return origin_.id; }
  ConfigNum born() const { return origin_.born; }
  bool is_control() const { return origin_.system != nullptr; }
  bool has_controller_changed() const { return is_control() && origin_.system->changed(); }
  engine::Engine& engine() const { return *engine_; }
  kv::StateMachine& state_machine() { return state_machine_; }
  const kv::StateMachine& state_machine() const { return state_machine_; }
  Rng& rng() { return rng_; }

  // --- The core. Each start makes a new one.
  void set_core(std::unique_ptr<raft::Core> core) { core_ = std::move(core); }
  bool has_core() const { return core_ != nullptr; }
  raft::Core& core() const { return *core_; }
  Term term() const { return core_->term(); }
  // Returns the time for the core, which must never go back.
  MonoTime clock(MonoTime now) { return clock_ = std::max(clock_, now); }
  // Within a round, or if the caller wakes the replica.
  void tell_core(raft::Event event) { core_->step(clock(host_.loop().now()), std::move(event)); }
  // At any other time.
  void step(raft::Event event) const { events_.step(std::move(event)); }
  void wake() const {
    if (!record.is_awake) events_.wake();
  }

  // --- Conditions. See Replica for their meaning.
  void halt(Status why);
  bool running() const { return halted.ok(); }
  bool leads() const { return running() && core_->role() == raft::Role::kLeader; }
  bool leads_with_newest_state() const;
  bool is_readable() const { return running() && !install && !state_machine_.has_unwritten(); }
  // Whether a snapshot is being installed, or an entry is paused.
  bool is_engine_busy() const { return install || has_paused_entry; }
  Status check_space(bool erases_only) const;
  bool may_grow() const;
  bool has_quorum_with_space() const;

  // --- Tasks that need a state between two entries
  // Runs the task at once, or when the paused entry has ended. By then the replica may have stopped.
  void between_entries(env::Task task) { has_paused_entry ? deferred_.push_back(std::move(task)) : task(); }
  // REQUIRES: no entry is paused.
  void run_deferred() {
    if (deferred_.empty()) return;
    for (env::Task& task : std::exchange(deferred_, {})) task();
  }

  // --- Requests
  // The first one is random, so that this node does not take requests of an earlier run in the log for its own.
  uint64_t next_ticket() const { return next_ticket_; }
  uint64_t new_ticket() { return next_ticket_++; }
  // Each request that waits in a part holds a slot.
  RequestSlots::Slot take_slot() {
    if (!record.holds_requests) events_.holds_requests();
    return slots_.take();
  }
  size_t requests() const { return slots_.taken(); }
  // Adds the configuration, the timeline and the term, as far as the cluster's version has them.
  void stamp(api::Position& position) const {
    // A node that has just started knows no configuration and no timeline, but the log of the group does.
    if (facts.newest == ConfigNum() && (facts.changed != ConfigNum() || state_machine_.cluster_version() < kVersion2))
      return;
    position.config = state_machine_.config_num();
    position.timeline = std::max(facts.timeline, state_machine_.epoch().recoveries);
    if (state_machine_.cluster_version() >= kVersion3) position.term = core().term();
  }
  // The position of a transaction over groups does not stand for all its writes, so it names no configuration.
  void stamp(api::WriteReply& reply) const {
    stamp(reply.position);
    if (!reply.parts.empty()) reply.position.config = {};
  }

  // The parts only read these.
  Status halted;
  bool is_retiring = false;
  bool has_paused_entry = false;  // see Applier
  bool is_index_behind = false;   // see IndexQueue::is_behind()
  Index replayed_through;         // the end of the log at the start
  std::optional<raft::SnapshotMeta> install;
  ClusterFacts facts;
  WorkerRecord record;

 private:
  ReplicaHost& host_;
  const Origin origin_;
  const Events events_;
  std::unique_ptr<engine::Engine> engine_;
  kv::StateMachine state_machine_;
  Rng rng_;
  std::unique_ptr<raft::Core> core_;
  MonoTime clock_;  // the latest time that the core was given
  uint64_t next_ticket_;
  RequestSlots slots_;
  std::vector<env::Task> deferred_;
};

}  // namespace flux::node
