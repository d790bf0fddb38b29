// A replica of one Raft group on this node: consensus core, state machine, and the requests that wait for them.
//
// Inputs may arrive at any time in a turn of the worker's loop. At the end of the turn the worker takes all replicas
// that have something to do through the steps of a round together (worker.h). A replica uses everything else through
// its ReplicaHost.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "node/replica/applier.h"
#include "node/replica/expiry_sweeper.h"
#include "node/replica/read_path.h"
#include "node/replica/shard_rates.h"

namespace flux::node {

// A complete, verified snapshot file of a peer, ready to be installed.
struct OfferedSnapshot {
  raft::SnapshotMeta meta;
  NodeId from;
  Term term;
};

class Replica {
 public:
  Replica(ReplicaHost& host, ReplicaContext::Origin origin, wal::Wal& wal, std::unique_ptr<engine::Engine> engine,
          Rng rng);
  ~Replica();

  // Starts with the state in the engine and the log. `founding` is the membership before the first entry. `promised`:
  // this replica has run before, so a damaged log may have lost votes or entries that it promised to keep.
  // Cluster version 0 wrote the entries up to `last_term_of_version_0`.
  Status start(NodeId self, const raft::Membership& founding, bool promised, Term last_term_of_version_0);

  // --- Inputs --------------------------------------------------------------------------------------------------------
  void write(const api::WriteRequest& request, api::WriteDone done, const InLane& order = {}) {
    writes_.write(request, std::move(done), order);
  }
  void read(const api::ReadRequest& request, api::ReadDone done);
  void receive(raft::Message message);
  // If this node's disk is late, other nodes do the replica's work: they lead the group and answer the reads that wait
  // here. They also lead if this node lacks the controller. Call it at intervals.
  void give_way_if_unfit(MonoTime now);
  void step(raft::Event event);
  // Offers a peer's snapshot to the core. REQUIRES: its file is complete and verified.
  void offer(OfferedSnapshot snapshot);
  // The number of requests that wait. expire_requests() fails those whose deadline has passed, and tries those again
  // that had no leader.
  size_t requests() const { return context_.requests(); }
  void expire_requests(MonoTime now);

  // --- The steps of a round, in this order (worker.h) ----------------------------------------------------------------
  void begin_round();
  void step_inputs();
  void send_now();
  // Returns whether the log must be written.
  bool persist() { return running() && log_.persist(updates_); }
  void take_results();
  void send_after_persist(wal::Lsn durable);
  void apply();
  void answer();

  // Whether the replica waits for its records in the log to become durable.
  bool waits_for_disk() const { return running() && log_.oldest() != nullptr; }
  // Whether it has requests that wait for the next beat, as of its last round.
  bool has_gathered() const { return writes_.load().gathered > 0 || reads_.load().gathered > 0; }
  bool goes_on_in_beat() const {
    return (writes_.load().gathered > 0 && writes_.is_beat()) || (reads_.load().gathered > 0 && reads_.is_beat());
  }
  // Whether the replica needs another round at once.
  bool more_to_do() const;

  // --- State ---------------------------------------------------------------------------------------------------------
  GroupId id() const { return context_.id(); }
  const raft::Core& core() const { return context_.core(); }
  const Admission& admission() const { return host_.admission(); }
  kv::StateMachine& state_machine() { return context_.state_machine(); }
  const kv::StateMachine& state_machine() const { return context_.state_machine(); }
  engine::Engine& engine() const { return context_.engine(); }
  // Whether memory and disks allow writes that add data.
  bool may_grow() const { return context_.may_grow(); }
  // Whether this replica, if it leads, and a quorum of its group have the disk for such a write.
  Status check_space(bool erases_only) const { return context_.check_space(erases_only); }
  // Stops the replica until the process starts again. Its data stays as it is.
  void halt(Status why) { context_.halt(std::move(why)); }
  // Why the replica has stopped. OK while it runs.
  const Status& halt_reason() const { return context_.halted; }
  bool running() const { return context_.running(); }
  bool leads() const { return context_.leads(); }
  // Whether the replica leads, has applied everything that earlier leaders committed, and does not hand over its
  // leadership.
  bool leads_with_newest_state() const { return context_.leads_with_newest_state(); }
  // Whether the state machine can be read now: it has no uncommitted changes, and no snapshot is being installed.
  bool is_readable() const { return context_.is_readable(); }
  // See Applier. Work that needs the state of one index, or writes to the engine, must wait with between_entries().
  bool has_paused_entry() const { return context_.has_paused_entry; }
  void between_entries(env::Task task) { context_.between_entries(std::move(task)); }
  // False until a new member has its first snapshot.
  bool has_state() const { return !running() || !core().membership().voters.empty(); }
  api::GroupStatus status() const;
  // Stops the process if the replica's state contradicts itself. O(requests). Call it between two rounds.
  void check_invariants() const;

  // --- Removal -------------------------------------------------------------------------------------------------------
  // From now on the replica takes no requests. Those that were not proposed go back to the router. The others still get
  // their answer.
  void retire();
  bool retiring() const { return context_.is_retiring; }
  // Whether requests of this node's clients should come here. If not, another node answers them.
  bool takes_requests(MonoTime now) const {
    return running() && !context_.is_retiring &&
           (leads() || !(leadership_.is_log_stuck(now) || leadership_.is_engine_stuck(now)));
  }
  // While this is true, the replica sends nothing to its group and ignores all messages.
  void set_apart(bool apart) { apart_ = apart; }
  // Stops the replica for good. Requests that still wait fail.
  void end();
  bool ended() const { return ended_; }

  // --- Repair --------------------------------------------------------------------------------------------------------
  // Halts the replica, and hands its engine to the caller: install() describes the old state until restart().
  // REQUIRES: there is a snapshot_meta().
  void stop_for_repair(Status why);
  // Starts again as a new process would, with the state that the engine has now. `membership` is that of its snapshot.
  // After an error the replica stays stopped. REQUIRES: stop_for_repair(), and the log has no unsynced records.
  Status restart(const raft::Membership& membership);
  // How often the replica has started. Work that began before a restart may have the wrong state.
  uint64_t starts() const { return starts_; }

  // --- Snapshots -----------------------------------------------------------------------------------------------------
  // Describes a snapshot of the present state. There is none after a halt, which may leave a part of an entry in the
  // engine, while an entry is paused, or until an installed snapshot is known to the log and the core.
  std::optional<raft::SnapshotMeta> snapshot_meta() const {
    const Index applied = state_machine().applied().index;
    if (!running() || context_.is_engine_busy() || applied > core().applied_index()) return std::nullopt;
    return core().snapshot_meta(applied);
  }
  // The snapshot that the core has decided to install. Until installed() or install_declined() is called, nothing is
  // applied or read.
  const std::optional<raft::SnapshotMeta>& install() const { return context_.install; }
  void installed(const raft::SnapshotMeta& meta, Status status);
  // Reports that the snapshot was not installed, and that nothing was changed. The leader will send another one.
  void install_declined(const raft::SnapshotMeta& meta, const Status& why);

  void set_low_traffic(bool low_traffic) { context_.core().set_low_traffic(low_traffic); }
  void set_distances(const raft::Distances& distances) { context_.core().set_distances(distances); }
  void set_tells_applied(bool tells) { context_.core().set_tells_applied(tells); }
  // The memory for applied entries, which followers may still need.
  void limit_tail(size_t bytes) { context_.core().limit_tail(bytes); }
  void maintain_engine() {
    if (running() && !context_.is_engine_busy()) engine().maintain();
  }
  MonoTime next_deadline() const;

  // --- Parts ---------------------------------------------------------------------------------------------------------
  WritePath& writes() { return writes_; }
  ReadPath& reads() { return reads_; }
  Leadership& leadership() { return leadership_; }
  ReplicaLog& log() { return log_; }
  const ReplicaLog& log() const { return log_; }
  Evictor& evictor() { return evictor_; }
  ShardRates& shard_rates() { return shard_rates_; }
  const ShardRates& shard_rates() const { return shard_rates_; }
  // These two are for the worker only.
  WorkerRecord& record() { return context_.record; }
  ClusterFacts& facts() { return context_.facts; }

  const ConfigNum born;  // the configuration that created the group

 private:
  // Tells the rhythms what waits here.
  void count_loads() { writes_.count_load(), reads_.count_load(); }
  void take_updates();
  // Begins an entry, or goes on with it. Returns false if it has paused.
  bool apply_entry(const Entry& entry);
  void apply_membership(const Entry& entry);
  void on_check();
  void on_role_change(const raft::RoleChange& change);
  void on_halted();
  // Fails all requests that wait: proposed writes as unknown, the rest with `why`.
  void fail_all(const Status& why);
  void send(const raft::Message& message);

  ReplicaHost& host_;
  // Each part uses those before it, and later ones only by a function that it gets. None calls back as it is destroyed.
  ReplicaContext context_;
  ReplicaLog log_;
  ReadAhead ahead_;
  ApplyQueue committed_{context_, ahead_};
  Leadership leadership_{context_, log_, committed_, ahead_};
  Evictor evictor_;
  WaitQueue waits_{context_};
  WritePath writes_;
  ReadPath reads_{context_, ahead_, evictor_, waits_, writes_};
  ExpirySweeper sweeper_;
  ShardRates shard_rates_;

  uint64_t starts_ = 0;
  size_t unmeasured_bytes_ = 0;  // that were applied since the last ReplicaHost::wrote_much()
  bool apart_ = false;
  bool ended_ = false;
  std::optional<OfferedSnapshot> offered_;

  // The round
  std::vector<raft::Update> updates_;
  bool is_busy_round_ = false;  // it may change the loads in other ways than by answering requests
  bool state_changed_ = false;
  // These belong to the entry that is being applied, or is paused.
  WritePath::Interest interest_;
  std::vector<api::WriteReply> replies_;
  Applier applier_{context_};  // after replies_, which a paused entry uses
};

}  // namespace flux::node
