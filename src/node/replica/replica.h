// A replica of one Raft group on this node: consensus core, state machine, and the requests that wait for them.
//
// Inputs may arrive at any time in a turn of the worker's loop. At the end of the turn the worker takes all replicas
// that have something to do through the steps of a round together (worker.h). A replica uses everything else through
// its ReplicaHost.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "api/admin_service.h"
#include "api/kv_service.h"
#include "base/lifetime.h"
#include "base/rng.h"
#include "engine/engine.h"
#include "env/loop.h"
#include "kv/state_machine.h"
#include "node/replica/admission.h"
#include "node/replica/evictor.h"
#include "node/replica/expiry_sweeper.h"
#include "node/replica/key_feed_keeper.h"
#include "node/replica/observer.h"
#include "node/replica/options.h"
#include "node/replica/outcomes.h"
#include "node/replica/read_ahead.h"
#include "node/replica/read_queue.h"
#include "node/replica/rhythm.h"
#include "node/replica/script_stage.h"
#include "node/replica/shard_rates.h"
#include "node/replica/wait_queue.h"
#include "node/replica/work_estimate.h"
#include "node/replica/write_queue.h"
#include "raft/core.h"
#include "wal/wal.h"

namespace flux::node {

class Replica;

// The answer to a request that another node carried out for us.
using PeerReply = absl::AnyInvocable<void(Result<std::string_view>)>;

// A write that goes to the leader of a group.
struct WriteForward {
  NodeId leader;
  GroupId group;
  Term term;  // in which the node leads; it refuses the write in any other
  std::string_view request;
  api::Origin origin;
  uint64_t lane = 0;
  api::SharedText script_head = {};  // see WriteWaiter
};

// The interface of the worker for its replicas.
class ReplicaHost : public TxnHost {
 public:
  virtual Rhythm& write_rhythm() = 0;
  virtual Rhythm& read_rhythm() = 0;
  // Includes the replica in the round at the end of this turn.
  virtual void wake(Replica& replica) = 0;
  // Call this when a request begins to wait in the replica. The host then calls expire_requests() at intervals, until
  // no request waits.
  virtual void holds_requests(Replica& replica) = 0;
  virtual void send(GroupId group, const raft::Message& message) = 0;
  virtual void forward_write(const WriteForward& write, PeerReply reply) = 0;
  virtual void send_snapshot(Replica& replica, const raft::SnapshotRequest& request) = 0;
  // Called after a change of the role, the membership, the table of shards or the controller's state.
  virtual void state_changed(Replica& replica) = 0;
  // Called when the engine has exactly the state after an entry with a kv::Check.
  virtual void checked(Replica& replica) = 0;
  // Called when a replica has written so much at once that the process may have reached its memory limit.
  virtual void wrote_much() = 0;
  // Called when a replica has held up the loop by applying entries.
  virtual void has_paused(Micros pause) = 0;
  // Returns a request to the router, because the group does not serve its keys, or not on this node.
  virtual void reroute(WaitingWrite write) = 0;
  virtual void reroute(WaitingRead read) = 0;
  // Returns a read of named keys to the router, which sends it to the leader as a program that waits for locks.
  virtual void read_as_program(WaitingRead read) = 0;
  // Why other nodes refuse this one; empty if none does.
  virtual std::string refusal() const = 0;
  // Called when an error has stopped the replica. The rest of the node continues.
  virtual void halted(Replica& replica, const Status& why) = 0;
  // May be null.
  virtual Observer* observer() = 0;
};

// The refusal of a group whose leader lacks the standbys that the mode needs.
Status standbys_are_silent();

// A complete, verified snapshot file of a peer, ready to be installed.
struct OfferedSnapshot {
  raft::SnapshotMeta meta;
  NodeId from;
  Term term;
};

// The length of the log decides which entries it keeps for followers after a snapshot.
enum class LogLength : uint8_t {
  kUsual,    // those that they lack, and some more in case they fall behind
  kLong,     // only those that they lack
  kTooLong,  // none: the log needs its space back
};

// What a replica must know of its node and the cluster state.
struct ClusterFacts {
  ConfigNum newest;                   // 0 until the cluster has version 2: then positions name no configuration
  ConfigNum changed;                  // the newest one that changed the shards of the group
  uint64_t timeline = 0;              // see api::Position
  bool is_recovering = false;         // the log may be on a later timeline already
  bool keeps_log_for_silent = false;  // the log has room for the entries that silent followers lack
  bool syncs_log = true;              // before it acknowledges an entry
};

class Replica final : public raft::LogReader, public TxnReplica {
 public:
  // `system`: the controller's state machine, for group 0 only; null: the group holds shards.
  Replica(ReplicaHost& host, GroupId id, wal::Wal& wal, std::unique_ptr<engine::Engine> engine, Rng rng,
          kv::SystemStateMachine* system);
  ~Replica() override;

  // Starts with the state in the engine and the log. `founding` is the membership before the first entry. `promised`:
  // this replica has run before, so a damaged log may have lost votes or entries that it promised to keep.
  // Cluster version 0 wrote the entries up to `last_term_of_version_0`.
  Status start(NodeId self, const raft::Membership& founding, bool promised, Term last_term_of_version_0);

  // --- Inputs --------------------------------------------------------------------------------------------------------
  void write(const api::WriteRequest& request, api::WriteDone done, const InLane& order = {});
  // Takes an encoded request that was checked. `erases_only`: the request adds no data, so it is accepted above the
  // memory limit and on a short disk.
  void submit(WaitingWrite write, bool erases_only) override;
  // Returns a write to the router. If it may not be routed again, it fails, and its sender retries.
  void send_elsewhere(WaitingWrite write) override;
  void read(const api::ReadRequest& request, api::ReadDone done);
  void submit(WaitingRead read);
  void receive(raft::Message message);
  void change_config(raft::ConfigChange change, api::AdminDone done);
  // Transfers leadership to `target`; kNobody: to the follower that is furthest along.
  void transfer(NodeId target, api::AdminDone done);
  // If this node's disk is late, other nodes do the replica's work: they lead the group and answer the reads that wait
  // here. Call it at intervals.
  void give_way_if_disk_is_late(MonoTime now);
  // Call it at intervals.
  void end_idle_key_feeds(MonoTime now) { key_feeds_.end_idle_feeds(now, leads()); }
  void step(raft::Event event);
  // Offers a peer's snapshot to the core. REQUIRES: its file is complete and verified.
  void offer(OfferedSnapshot snapshot);
  // The number of requests that wait. expire_requests() fails those whose deadline has passed, and tries those again
  // that had no leader.
  size_t requests() const { return slots_.taken(); }
  void expire_requests(MonoTime now);

  // --- The steps of a round, in this order (worker.h) ----------------------------------------------------------------
  void begin_round();
  void step_inputs();
  void send_now();
  // Returns whether the log must be written: this replica has appended to it, or waits for records that are not written
  // yet.
  bool persist();
  void take_results();
  void send_after_persist(wal::Lsn durable);
  void apply();
  void answer();

  // Whether the replica waits for its records in the log to become durable, and whether some of them are by now.
  bool waits_for_disk() const { return running() && !unpersisted_.empty(); }
  bool has_newly_durable(wal::Lsn durable) const { return unpersisted_.empty() || unpersisted_.front().lsn <= durable; }
  // Whether it has requests that wait for the next beat, as of its last round.
  bool has_gathered() const { return write_load_.gathered > 0 || read_load_.gathered > 0; }
  bool goes_on_in_beat() const {
    return (write_load_.gathered > 0 && write_rhythm_.is_beat()) || (read_load_.gathered > 0 && read_rhythm_.is_beat());
  }
  // Whether the replica needs another round at once.
  bool more_to_do() const;

  // --- State ---------------------------------------------------------------------------------------------------------
  GroupId id() const override { return id_; }
  Term term() const override { return core_->term(); }
  const raft::Core& core() const { return *core_; }
  kv::StateMachine& state_machine() override { return state_machine_; }
  const kv::StateMachine& state_machine() const { return state_machine_; }
  // The keys that this replica has expired as the leader.
  uint64_t expired_keys() const { return expired_keys_; }
  engine::Engine& engine() override { return *engine_; }
  const engine::Engine& engine() const { return *engine_; }
  bool may_grow() const override;
  // Whether this replica, if it leads, and a quorum of its group have the disk for such a write.
  Status check_space(bool erases_only) const;
  ShardRates& shard_rates() { return shard_rates_; }
  const ShardRates& shard_rates() const { return shard_rates_; }
  // Stops the replica until the process starts again. Its data stays as it is.
  void halt(Status why) override;
  // Why the replica has stopped. OK while it runs.
  const Status& halt_reason() const { return halted_; }
  bool running() const { return halted_.ok(); }
  bool leads() const override { return running() && core_->role() == raft::Role::kLeader; }
  // Whether the replica leads, has applied everything that earlier leaders committed, and does not hand over its
  // leadership.
  bool leads_with_newest_state() const override;
  // Whether the group would not have to wait for this node if it led: its state machine and its disk keep up.
  bool is_fit_to_lead(MonoTime now) const;
  // Whether the state machine can be read now: it has no uncommitted changes, and no snapshot is being installed.
  bool is_readable() const { return running() && !install_ && !state_machine_.has_unwritten(); }
  // False until a new member has its first snapshot.
  bool has_state() const { return !running() || !core_->membership().voters.empty(); }
  // Reports OK once this replica has applied all that its group had committed a moment ago, or else an error soon.
  void confirm_caught_up(api::AdminDone done);
  api::GroupStatus status() const;
  // Stops the process if the replica's state contradicts itself. O(requests). Call it between two rounds.
  void check_invariants() const;

  // --- Eviction (replica_eviction.cc) --------------------------------------------------------------------------------
  Evictor& evictor() { return evictor_; }
  // Call it at intervals while a keyspace has a policy, and once afterwards.
  void refresh_eviction(const api::EvictionPolicies& policies);
  struct Sizes {
    uint64_t data_bytes = 0;  // engine::Engine::data_bytes()
    uint64_t evictable_bytes = 0;
  };
  // As of the last refresh_eviction() at which the replica could be read.
  const Sizes& sizes() const { return sizes_; }

  // --- Removal -------------------------------------------------------------------------------------------------------
  // From now on the replica takes no requests. Those that were not proposed go back to the router. The others still get
  // their answer.
  void retire();
  bool retiring() const { return retiring_; }
  // Whether requests of this node's clients should come here. If not, another node answers them.
  bool takes_requests(MonoTime now) const {
    return running() && !retiring_ && (leads() || !(is_log_stuck(now) || is_engine_stuck(now)));
  }
  // What became of writes from nodes that do not see this log.
  const Outcomes& outcomes() const { return outcomes_; }
  // Whether requests wait for the outcome of a write that was proposed here or forwarded.
  bool awaits_outcomes() const { return writes_.has_proposed(); }
  // While this is true, the replica sends nothing to its group and ignores all messages.
  void set_apart(bool apart) { apart_ = apart; }
  // Stops the replica for good. Requests that still wait fail.
  void end();
  bool ended() const { return ended_; }

  // --- Repair (replica_repair.cc) ------------------------------------------------------------------------------------
  // Halts the replica, and hands its engine to the caller: install() describes the old state until restart().
  void stop_for_repair(Status why);
  // Whether the replica has given records to the log that are not durable yet.
  bool has_unsynced_records(wal::Lsn durable) const {
    return !unpersisted_.empty() && unpersisted_.back().lsn > durable;
  }
  // Starts again as a new process would, with the state that the engine has now. `membership` is that of its snapshot.
  // After an error the replica stays stopped. REQUIRES: stop_for_repair(), and !has_unsynced_records().
  Status restart(const raft::Membership& membership);
  // How often the replica has started. Work that began before a restart may have the wrong state.
  uint64_t starts() const { return starts_; }

  // --- Snapshots -----------------------------------------------------------------------------------------------------
  // Payload bytes applied since the newest snapshot.
  uint64_t bytes_since_snapshot() const { return bytes_since_snapshot_; }
  EntryId last_snapshot() const { return last_snapshot_; }
  // The log up to here is not needed by any backup, or any follower that answers or is waited for. Of a follower that
  // receives a snapshot, what the log has.
  Index followers_have() const;
  // Describes a snapshot of the present state. There is none after a halt, which may leave a part of an entry in the
  // engine, or until an installed snapshot is known to the log and the core.
  std::optional<raft::SnapshotMeta> snapshot_meta() const {
    const Index applied = state_machine_.applied().index;
    if (!running() || install_ || applied > core_->applied_index()) return std::nullopt;
    return core_->snapshot_meta(applied);
  }
  // Call this when a snapshot up to `last` is durable. Removes the log up to there, except for entries that followers
  // may still need. `log` decides which.
  void snapshot_saved(EntryId last, LogLength log);
  // The snapshot that the core has decided to install. Until installed() or install_declined() is called, nothing is
  // applied or read.
  const std::optional<raft::SnapshotMeta>& install() const { return install_; }
  void installed(const raft::SnapshotMeta& meta, Status status);
  // Reports that the snapshot was not installed, and that nothing was changed. The leader will send another one.
  void install_declined(const raft::SnapshotMeta& meta, const Status& why);

  void set_low_traffic(bool low_traffic) { core_->set_low_traffic(low_traffic); }
  void excuse_silence(Micros pause) { core_->excuse_silence(clock(host_.loop().precise_now()), pause); }
  void set_distances(const raft::Distances& distances) { core_->set_distances(distances); }
  void set_tells_applied(bool tells) { core_->set_tells_applied(tells); }
  // The memory for applied entries, which followers may still need.
  void limit_tail(size_t bytes) { core_->limit_tail(bytes); }
  void maintain_engine() {
    if (running() && !install_) engine_->maintain();
  }
  MonoTime next_deadline() const;

  // raft::LogReader
  Result<std::vector<Entry>> read_entries(Index first, Index last, size_t bytes_max) override;

  // For the worker only: whether the replica is in its lists, and its timers.
  bool awake = false;
  bool in_disk_queue = false;
  bool in_request_list = false;
  bool in_gathering_list = false;
  env::TimerId timer;
  MonoTime timer_at = MonoTime::infinite();
  MonoTime shorten_not_before;            // after a failure to save the state
  uint64_t snapshot_bytes = 0;            // size of the newest snapshot that this process has saved or loaded
  std::vector<Index> backups_need_after;  // the log keeps the entries after these, as far as it has them
  ClusterFacts facts;

 private:
  // Effects that must wait until the log is durable up to `lsn`.
  struct Unpersisted {
    uint64_t number;  // of the core's update; 0: not from an update
    wal::Lsn lsn;
    MonoTime since;
    Index last;  // the newest entry of the log at that time
    std::vector<raft::Message> messages;
    std::optional<raft::SnapshotMeta> install;
    std::optional<raft::SnapshotMeta> installed;  // this snapshot is loaded, and the log begins after it
  };
  struct Answer {
    api::WriteDone done;
    api::WriteReply reply;
  };

  // --- Writes (replica_write.cc)
  // Whether a new write may enter. A leader without space for its log also begins to hand over its leadership here.
  Status admit(bool erases_only, std::string_view request = {});
  bool has_quorum_with_space() const;
  // Whether the log has room for `bytes`, apart from that part of a segment; see kRoomForDeletions.
  bool log_has_room(uint64_t bytes, uint64_t divisor) const;
  RequestSlots::Slot take_slot();
  // Gives a new write its slot and its number.
  void begin(WriteWaiter& waiter);
  ExpectedWork estimate_work(api::KeyspaceRef keyspace, std::span<const api::Command> commands, bool is_run);
  // Answers a write that was not accepted.
  void refuse(WriteWaiter waiter, const Status& why);
  // Encodes a request into the next entry.
  Status gather(const api::WriteRequest& request, WriteWaiter& waiter);
  // Gathers, forwards or keeps a write, depending on which node leads.
  void route(WaitingWrite write);
  void forward(WaitingWrite write);
  void on_forward_result(Term term, uint64_t number, const Result<std::string_view>& answer);
  // Whether writes of clients must wait, because earlier ones may have to be sent again.
  bool holds_writes_back() const;
  // The same for a new write, which must not overtake those that wait already.
  bool must_wait() const {
    const bool returns_gathered =
        (writes_.has_gathered() || writes_.has_latched() || coordinator_.count() > 0) && !core_->may_propose().ok();
    return holds_writes_back() || writes_.has_pending() || returns_gathered;
  }
  // Whether the next gathered entry may be given to the core.
  bool has_room_for_next() const;
  bool may_propose_next() const;
  void propose(MonoTime now, ProposedEntry asked, SharedBytes entry);
  void stage_scripts(MonoTime now, Version stamp);
  // Answers requests that have run without effects, once a quorum has confirmed this leader.
  void confirm_then_answer(ProposedEntry asked);
  // Tells the rhythms what waits here.
  void count_loads();
  bool may_confirm_reads() const;
  void keep_pending(WaitingWrite write);
  void retry_pending();
  // Sends writes again that will never be applied.
  void repeat(std::vector<WaitingWrite> lost);
  void fail(std::vector<WriteWaiter> waiters, const Status& status);
  void fail_unknown(std::vector<WriteWaiter> waiters);
  void on_proposal_result(raft::ProposalResult& result);

  // --- Transactions over groups (replica_transactions.cc)
  // Takes the write if its step does not enter the log. REQUIRES: the replica may propose.
  bool take_step(WaitingWrite& write);
  // Aborts the batches that this replica coordinates. Their requests become pending.
  void stop_transactions();
  // Serves a read while there are locks, or lets it wait. See ReadQueue::Locked.
  void serve_under_locks(WaitingRead read, Version met_at);
  void read_as_program(WaitingRead read);
  api::GroupTransactions transactions() const;
  // The position of a transaction over groups does not stand for all its writes, so it names no configuration.
  void stamp(api::WriteReply& reply) const {
    stamp(reply.position);
    if (!reply.parts.empty()) reply.position.config = {};
  }

  // --- Eviction (replica_eviction.cc)
  void evict();
  // Whether the next entry must wait until more keys are evicted. These two REQUIRE that there is one.
  bool waits_for_eviction() const;
  bool is_eviction_next() const { return writes_.next_write_number() == eviction_number_; }
  void propose_eviction(const kv::ShardCommand& command, absl::AnyInvocable<void(uint64_t erased)> done);
  // Counts the keys that the read in outcome_ has found, or answers its api::Aspect::kUse.
  void note_uses(const api::ReadRequest& read);

  // --- Leadership (replica_leadership.cc)
  // Whether entries have been waiting for this node's disk for a long time.
  bool is_log_stuck(MonoTime now) const;
  // The same for entries and reads that wait for the disk of the engine.
  bool is_engine_stuck(MonoTime now) const;
  // One of both, or the node's disk is short.
  bool is_disk_late(MonoTime now) const {
    return host_.admission().is_disk_short() || is_log_stuck(now) || is_engine_stuck(now);
  }

  // --- Reads (replica_read.cc)
  // Lets a read that has a slot wait for its confirmation, or for the log.
  void queue(WaitingRead&& read);
  void on_read_result(raft::ReadResult& result);
  void answer_reads();
  // Lets the cache misses of the next reads overlap, if they are queries of one key each. Returns their number.
  size_t prefetch_queries();
  void serve(WaitingRead read);
  void serve_await(WaitingRead read);
  // Looks up the keys of several reads at once, so that their cache misses overlap. Each read wants the value of one
  // key. If one of them needs more than that, returns false, and none is answered.
  bool serve_together(std::span<WaitingRead> reads);
  // A reply without a result.
  api::ReadReply reply_now();
  std::optional<Index> readable_at(WaitingRead& read);
  // Says in a reply which level it has.
  void set_served(api::ReadReply& reply, api::Consistency level) const;
  void retry_read(WaitingRead read, const Status& why);
  // Whether the read in outcome_ is one of a feed that has nothing to tell yet.
  bool must_wait_for_feed(const WaitingRead& read);
  void end_feed_wait(WaitingRead read);
  void move_clock(const kv::ShardCommand& command = kv::EndFeed{.keyspace = KeyspaceId()});
  void set_key_feed(const kv::SetKeyFeed& command, absl::AnyInvocable<void()> done);
  void commit_expiry_then_read(const std::vector<kv::Overdue>& overdue, WaitingRead read);

  // --- Reads of indexes (replica_searches.cc)
  void begin_search(WaitingRead read, WallMillis wall);
  // Works on a search for a short time. Then answers it, or lets it wait for its next turn.
  void go_on_searching(ReadQueue::Searching search);

  // --- Reads without the leader, and copies (replica_local_reads.cc)
  // Whether this replica has every write of other groups in the read's positions whose key it serves.
  bool may_ignore_other_groups(const WaitingRead& read) const;
  // Whether the commit of the index is known, or about to be.
  bool expects_commit(Index index);
  // Asks for the next confirmation while the last one still serves reads with this bound.
  void renew_confirmation(Millis age_max);
  void note_confirmed(Index index, MonoTime asked_at);
  void watch_copies(WaitingRead read);
  // Goes on with the watching reads whose wait is over.
  void look_at_watching();
  void stamp(api::Position& position) const {
    // A node that has just started knows no configuration and no timeline, but the log of the group does.
    if (facts.newest == ConfigNum() && (facts.changed != ConfigNum() || state_machine_.cluster_version() < kVersion2))
      return;
    position.config = state_machine_.config_num();
    position.timeline = std::max(facts.timeline, state_machine_.epoch().recoveries);
    if (state_machine_.cluster_version() >= kVersion3) position.term = core().term();
  }
  api::GroupReplication replication() const;

  // As for a write.
  void send_elsewhere(WaitingRead read);

  void take_updates();
  // How many of the committed entries the engine can take now.
  size_t entries_for_engine();
  bool must_announce_first(const Entry& entry);
  void apply_entry(const Entry& entry);
  void apply_membership(const Entry& entry);
  void on_check();
  void remember_outcomes(const Entry& entry);
  void answer_writes(const Entry& entry);
  ProposedEntry take_decided(const Entry& entry);
  void answer_forwarded(const Entry& entry);
  // Takes the forwarded writes that will never be applied, now that an entry of term `applied` or a snapshot up to it
  // is. Fails those whose outcome cannot be known.
  void take_lost_forwarded(Term applied, std::vector<WaitingWrite>& lost);
  void on_role_change(const raft::RoleChange& change);
  // Fails all requests that wait: proposed writes as unknown, the rest with `why`.
  void fail_all(const Status& why);
  void send(const raft::Message& message);
  MonoTime clock(MonoTime now);

  ReplicaHost& host_;
  const GroupId id_;
  wal::Wal& wal_;
  std::unique_ptr<engine::Engine> engine_;
  kv::SystemStateMachine* const system_;
  kv::StateMachine state_machine_;
  Rng rng_;
  std::unique_ptr<raft::Core> core_;
  MonoTime clock_;  // the latest time that the core was given
  Term last_term_of_version_0_;
  Index replayed_through_;  // the end of the log at the start
  uint64_t starts_ = 0;

  Status halted_;
  bool retiring_ = false;
  bool apart_ = false;
  bool ended_ = false;

  // Invariant: as many slots are taken as requests are in the two queues and in the coordinator.
  RequestSlots slots_;
  WriteQueue writes_;
  WorkEstimate work_{state_machine_};
  ReadQueue reads_;
  ReadAhead ahead_{host_.loop(), *engine_, [this] { host_.wake(*this); }};
  Outcomes outcomes_;
  std::map<uint64_t, api::AdminDone> admin_;  // changes of members and transfers, by ticket
  // The number of the next request. The first one is random, so that this node does not take requests of an earlier run
  // in the log for its own.
  uint64_t next_ticket_;
  Rhythm& write_rhythm_ = host_.write_rhythm();  // of the entries of the log
  Rhythm& read_rhythm_ = host_.read_rhythm();    // of the confirmations of reads
  Rhythm::Load write_load_, read_load_;          // as the rhythms count them
  bool is_busy_round_ = false;                   // it may change the loads in other ways than by answering requests
  // The newest confirmation of reads: the state at `index` includes every write that was acknowledged before `at`.
  struct Confirmed {
    Index index;
    MonoTime at;
  };
  std::optional<Confirmed> confirmed_;
  std::map<uint64_t, MonoTime> renewals_;  // confirmations that no read waits for, by ticket: when they were asked for
  MonoTime renewed_at_;
  Version last_stamp_;      // of the entries that this replica has proposed
  EntryId told_committed_;  // by the leader's newest answer to a forwarded write
  bool is_moving_clock_ = false;
  MonoTime move_clock_not_before_;  // for an idle feed
  // Set while committed entries wait because the engine is behind, or fetches their keys.
  struct EngineWait {
    MonoTime since;
    MonoTime next_look;
  };
  std::optional<EngineWait> engine_wait_;
  std::optional<MonoTime> disk_was_late_;  // when is_disk_late() was last true
  MonoTime give_way_not_before_;
  size_t successors_tried_ = 0;
  uint64_t expired_keys_ = 0;
  ExpirySweeper sweeper_;
  Resolver resolver_{host_, *this};
  Coordinator coordinator_{host_, *this, resolver_, rng_};
  ScriptStage scripts_;
  Version read_version_max_{UINT64_MAX};  // while a read is served: the version of the oldest lock on its keys
  bool is_confirming_scripts_ = false;
  uint8_t rounds_announced_ = 0;  // see must_announce_first()
  ShardRates shard_rates_;
  WaitQueue waits_{host_.loop(), state_machine_, host_.replica_options().election_timeout_max,
                   [this] { host_.wake(*this); }};
  KeyFeedKeeper key_feeds_{state_machine_.feeds(), std::bind_front(&Replica::set_key_feed, this)};
  Evictor evictor_{state_machine_, rng_, std::bind_front(&Replica::propose_eviction, this)};
  uint64_t eviction_number_ = UINT64_MAX;  // of its newest write
  Sizes sizes_;

  // The core's updates of this round, and the unfinished work of earlier ones.
  std::vector<raft::Update> updates_;
  std::deque<Unpersisted> unpersisted_;  // Invariant: ascending by lsn
  std::vector<Entry> committed_;         // Invariant: without a gap behind what the state machine has applied
  std::vector<Answer> answers_;
  bool state_changed_ = false;

  std::optional<OfferedSnapshot> offered_;
  std::optional<raft::SnapshotMeta> install_;
  uint64_t bytes_since_snapshot_ = 0;
  EntryId last_snapshot_;

  // Memory that is reused from one request to the next.
  std::vector<api::WriteReply> replies_;
  std::vector<api::Command> commands_;
  kv::ReadOutcome outcome_;
  size_t served_bytes_ = 0;  // values that answer_reads() has handed out in this round
  std::vector<std::string_view> read_keys_;
  std::vector<WaitingRead> ready_reads_;

  Lifetime lifetime_;
};

}  // namespace flux::node
