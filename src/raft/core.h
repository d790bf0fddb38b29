// The consensus of one replica of a group: Raft (Ongaro and Ousterhout 2014; Ongaro's dissertation) as a pure state
// machine. The driver passes in events with the time and carries out the effects. The core has no thread, clock, socket
// or file, and no randomness but the seeded generator that it is given.
//
// The driver's duties, in this order:
//   1. step() every event: messages, proposals, reads, and a Tick once next_deadline() has come. Several steps may
//      precede one update; that is group commit.
//   2. While has_update(): take_update(). Carry out updates in the order in which they were taken.
//   3. Send `send_now`. A leader's appends leave before its own disk write, so that both run in parallel.
//   4. If needs_persist(): write `hard_state` and `append` (which replaces the log from append[0].index on), and sync.
//      The driver need not wait: the writes of several updates may be in progress at once, in order.
//   5. When the writes of this update and of all earlier ones are durable: send `send_after_persist`, then step
//      Persisted{number}. One Persisted may stand for many updates; an update without writes needs none.
//   6. If `install_snapshot`: after the writes, install the offered state and sync, then step SnapshotPersisted or
//      SnapshotRefused. Until then the core accepts no appends.
//   7. Apply `committed`, then step Applied{index of the last entry}. If more entries are left, has_update() is true.
//   8. Answer refused `proposals`, `transfers`, and each of `reads` once its index is applied.
//   9. Start the streams that `send_snapshots` asks for, and step SnapshotSent when one is done or given up. A stream
//      belongs to one replica: never offer its snapshot to a replica that was created after the stream began.
//  10. On `fatal`: stop the replica. A failed write or sync is fatal too: destroy the core and never step it again.
// An accepted proposal gets no second answer. The driver watches `committed` at its index: an entry of the same term
// means success, an entry of another term means that the proposal was replaced.
//
// The core keeps in memory the term of every entry, as runs of equal terms, and the newest entries up to a limit in
// bytes. It reads older entries through LogReader.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string_view>
#include <utility>
#include <vector>

#include "base/rng.h"
#include "base/status.h"
#include "base/types.h"
#include "raft/distances.h"
#include "raft/event.h"
#include "raft/log.h"
#include "raft/log_marks.h"
#include "raft/membership.h"
#include "raft/message.h"
#include "raft/options.h"
#include "raft/progress.h"
#include "raft/restore.h"
#include "raft/update.h"

namespace flux::raft {

// Receives one line for each decision of a core: "append from 1 prev=11^4 conflicts (ours 11^3) -> reject, hint=9^3".
class Tracer {
 public:
  virtual ~Tracer() = default;
  // If false, the core does not format any lines.
  virtual bool listens() const { return true; }
  virtual void trace(std::string_view line) = 0;
};

// A leader's view of one peer, for status pages.
struct PeerStatus {
  NodeId id;
  bool voter = false;
  ProgressState state = ProgressState::kProbe;
  Index match;  // the peer's log is durable and equal to ours up to here
  Index next;   // the next entry to send
  bool recently_active = false;
  bool lacks_little = false;  // see Options::learner_promote_lag
  Index applied;              // 0: it does not tell
  bool is_silent = false;     // not recently active, although it has had the time to answer this leader
  MonoTime heard = {};        // when its last answer came

  bool has_caught_up() const { return recently_active && state == ProgressState::kReplicate && lacks_little; }
};

struct Counters {
  uint64_t messages_dropped = 0;  // invalid ones: bad term, index or sender
  uint64_t elections_started = 0;
  uint64_t elections_won = 0;
  uint64_t proposals_refused = 0;
  uint64_t read_rounds = 0;
  uint64_t snapshots_requested = 0;
};

// Owned by one worker; not thread-safe.
class Core {
 public:
  // `reader` and `tracer` must outlive the core. `rng` must be seeded differently at every start of a replica.
  // REQUIRES: options.validate() is OK.
  Core(Options options, Restore restore, LogReader& reader, Rng rng, MonoTime now, Tracer* tracer = nullptr);
  ~Core();
  Core(const Core&) = delete;
  Core& operator=(const Core&) = delete;

  // Processes one event. Never fails: bad messages are dropped and counted. REQUIRES: `now` never goes back, because
  // leases depend on it.
  void step(MonoTime now, Event event);

  // True if take_update() may return work.
  bool has_update() const;
  Update take_update();

  // The time at which the next Tick is needed; MonoTime::infinite() if none is. May change with every step.
  MonoTime next_deadline() const;

  // True if a read that began before `now` may be answered from a state that includes commit_index(). Call this with a
  // fresh time after reading the state and before sending the answer.
  bool lease_valid(MonoTime now) const;

  const Options& options() const { return options_; }
  NodeId id() const { return options_.id; }
  Role role() const { return role_; }
  Term term() const { return term_; }
  // The newest hard state, durable or not.
  HardState hard_state() const { return {.term = term_, .vote = vote_}; }
  NodeId leader() const { return leader_; }  // kNobody: not known
  Index commit_index() const { return commit_; }
  // While this is set, no more committed entries are handed out.
  void set_apply_behind(bool is_behind) { is_apply_behind_ = is_behind; }
  // Keeps fewer applied entries in memory than the options allow.
  void limit_tail(size_t bytes) { tail_bytes_allowed_ = bytes; }
  Index applied_index() const { return applied_; }
  Index last_index() const { return log_.last().index; }
  EntryId last_id() const { return log_.last(); }
  // The log starts after this entry.
  EntryId base_id() const { return log_.base(); }
  // The term of a log entry. Known for every index from the base to the last.
  std::optional<Term> term_at(Index index) const { return log_.term_at(index); }
  // Entries up to this index are durable here.
  Index persisted_index() const { return log_.persisted(); }
  // The membership in effect now; it may be uncommitted.
  const Membership& membership() const { return configs_.back().second; }
  Index membership_index() const { return configs_.back().first; }
  // Returns the memberships that some leader may have used last, oldest first: the newest one that is known to be
  // committed, and all after it.
  std::vector<Membership> possible_memberships() const;
  // Describes a snapshot of the state machine at `index`. REQUIRES: base <= index <= applied.
  SnapshotMeta snapshot_meta(Index index) const;
  // OK if this replica takes proposals now. Otherwise kNotLeader, or kUnavailable if the leader takes none for a while.
  Status may_propose() const;
  // Whether a proposal with this much data would be accepted, as far as uncommitted_bytes_max is concerned.
  bool has_room_for(size_t data_bytes) const;
  NodeId transfer_target() const { return transfer_ ? transfer_->target : kNobody; }
  // On the leader: all other members, ascending. Empty on other replicas.
  std::vector<PeerStatus> peers(MonoTime now) const;
  // On the leader: the lag of a replica that has the log up to `has`.
  Lag lag_behind(Index has, MonoTime now) const { return marks_.lag_behind(has, now); }
  // True if this replica leads, and the standbys that its commit rule needs are silent. A proposal would only wait.
  bool lacks_standbys(MonoTime now) const { return membership().is_bound() && are_standbys_silent(now); }
  // On a follower: the last message from a leader since the start, and the highest commit index that one has named.
  struct Contact {
    MonoTime at;
    Index commit;
  };
  std::optional<Contact> last_contact() const;
  // Lets the answers to the leader carry the applied index. REQUIRES: all members have cluster version 2.
  void set_tells_applied(bool tells) { tells_applied_ = tells; }
  // Fits timeouts, windows and the order of candidates to the links.
  void set_distances(Distances distances);
  // The time that the links add to a commit of this replica.
  Micros commit_round_trip() const;
  // Turns low-traffic mode on, for nodes with many groups: the core sends fewer messages. Appends replace heartbeats,
  // heartbeats are half as frequent, and an idle leader sends them rarely (Options::idle_heartbeat_interval). Off until
  // this is called.
  void set_low_traffic(bool low_traffic) { low_traffic_ = low_traffic; }
  // A leader tells its followers at once of all commits.
  void announce_commit() {
    if (role_ == Role::kLeader) announce(commit_);
  }
  // True if the leader is idle and sends heartbeats rarely. A follower knows this from the leader's last heartbeat.
  bool idles() const;
  // On the leader: OK if `learner` has enough of the log, and has answered recently enough, to become a voter.
  Status ready_to_promote(NodeId learner, MonoTime now) const;
  const Counters& counters() const { return counters_; }
  bool failed() const { return failed_; }

 private:
  friend class InvariantChecker;

  struct PendingRead {
    uint64_t ticket;   // local reads
    NodeId from;       // kNobody: local; otherwise the node that forwarded it
    uint64_t context;  // forwarded reads
    MonoTime deadline;
    uint64_t round = 0;  // confirming: the round that a quorum must answer
    Index index;         // confirming: the index to answer
  };
  struct ForwardedReads {
    uint64_t context;
    MonoTime deadline;
    std::vector<uint64_t> tickets;
  };
  struct Transfer {
    uint64_t ticket;
    NodeId target;
    MonoTime deadline;
  };
  struct Round {
    uint64_t number;
    MonoTime started;
  };
  enum class Durable : uint8_t { kTerm, kLog };

  // core.cc: events and effects. receive.cc: checks on messages, before their handlers.
  void dispatch(Event&& event);
  void on_received(Message&& message);
  bool admit(const Message& message);
  bool reconcile_term(const Message& message);
  void drop(const Message& message, std::string_view why);
  void send(NodeId to, MessageBody body, Durable needs = Durable::kTerm);
  void send_in_term(NodeId to, Term term, MessageBody body, Durable needs = Durable::kTerm);
  void fail(Status status);
  void on_persisted(uint64_t number);
  Index applied_to_tell() const { return tells_applied_ ? applied_ : Index(); }
  void on_applied(const Applied& event);

  // election.cc: roles and timers.
  void on_tick();
  void on_leader_gone(NodeId node);
  void on_busy(const Busy& busy);
  void become_follower(Term term, NodeId leader);
  void become_leader();
  void campaign();
  void campaign_pre();
  void campaign_real(bool transfer);
  void record_vote(NodeId from, bool granted);
  void count_own_vote();
  void leave_leadership();
  void step_down_removed();
  bool follow(const Message& message);
  void set_leader(NodeId leader);
  void on_election_timeout();
  void draw_election_timeout();
  void reset_election_timer();
  bool electable() const;
  bool hears_leader() const;
  void check_quorum();
  // idle.cc
  void end_idling();
  bool may_idle() const;
  Micros speaking_interval() const;
  Micros patience_asked() const;
  bool is_silent(const Progress& peer, MonoTime now) const;
  bool is_heard(const Progress& peer, MonoTime now) const;
  MonoTime next_heartbeat() const;
  bool appends_say_it() const;

  // standbys.cc
  bool are_standbys_silent(MonoTime now) const;
  bool is_fenced(MonoTime now) const;
  void note_round_for_fence();
  void extend_fence(NodeId from, uint64_t round);
  void flush_learner(NodeId to, Progress& peer);
  // long_links.cc
  // The round trip to the farthest voter other than `gone`.
  Micros voters_round_trip(NodeId gone) const;
  // How long this replica lets other voters campaign first.
  Micros wait_for_turn(NodeId gone) const;
  bool lacks_little(const Progress& peer, MonoTime now) const;
  bool is_window_full(const Progress& peer) const {
    return peer.inflight.full(options_.inflight_messages_max,
                              window_bytes(peer.round_trip, options_.inflight_bytes_max));
  }
  // A request of a follower takes two round trips, and may have to wait for as long again.
  Micros with_round_trips(Micros timeout) const { return timeout + 4 * farthest_; }

  // on_<message>.cc: one handler each.
  void on_message(const Message& message, Append& append);
  void on_message(const Message& message, const AppendResult& result);
  void on_message(const Message& message, const Vote& vote);
  void on_message(const Message& message, const VoteResult& result);
  void on_message(const Message& message, const Heartbeat& heartbeat);
  void on_message(const Message& message, const HeartbeatResult& result);
  void on_message(const Message& message, const SnapshotOffer& offer);
  void on_message(const Message& message, const TimeoutNow& timeout_now);
  void on_message(const Message& message, const ReadIndex& read);
  void on_message(const Message& message, const ReadIndexResult& result);

  // replication.cc: the leader's side, and commit.
  void on_proposal(Proposal&& proposal);
  void refuse(uint64_t ticket, Status why);
  EntryId append_own(EntryType type, SharedBytes data);
  void flush();
  void flush_peer(NodeId to, Progress& peer);
  bool has_words_for(const Progress& peer) const;
  bool lacks_commit(const Progress& peer) const;
  void announce(Index committed);
  bool send_append(NodeId to, Progress& peer);
  void request_snapshot(NodeId to, Progress& peer);
  void broadcast_heartbeat();
  void send_heartbeat(NodeId to, Progress& peer, bool wants_reply);
  void on_hold_commit(const HoldCommit& hold);
  void maybe_commit();
  void commit_to(Index index);
  bool has_committed() const;
  void collect_committed();
  Progress* heard_from(const Message& message, Index since, uint64_t round, Index applied);

  // snapshot.cc: both sides.
  void on_snapshot_persisted(const SnapshotMeta& meta);
  void on_snapshot_refused(const SnapshotMeta& meta);
  void on_snapshot_sent(const SnapshotSent& sent);
  void on_compacted(EntryId last);
  void on_peer_unreachable(NodeId node);
  void on_peer_reachable(NodeId node);

  // config_change.cc
  void on_config_proposed(ConfigProposed&& proposed);
  void on_force_membership(const ForceMembership& force);
  Status config_change_allowed(bool is_forced = false) const;
  Index joining_since() const;
  EntryId append_config(Membership next, std::string_view context);
  void push_config(Index index, Membership membership);
  void truncate_configs(Index from);
  void sync_progress();
  void on_config_committed();
  void promote_ready_learners();

  // transfer.cc
  void on_transfer_requested(const TransferRequested& request);
  void transfer_advance();
  void transfer_end(Status status);
  NodeId best_successor() const;

  // read_index.cc: reads and the lease.
  void on_read_requested(const ReadRequested& request);
  void start_round();
  void start_reads();
  void forward_reads();
  bool is_confirmed_by_asking(NodeId follower) const;
  void confirm_reads();
  void fail_reads(std::string_view why);
  void expire_reads();
  void answer_read(const PendingRead& read, Status status, bool lacks_standbys = false);
  uint64_t quorum_round() const;
  MonoTime next_read_deadline() const;
  Micros lease_length() const;

  template <typename... Args>
  void trace(fmt::format_string<Args...> format, Args&&... args) {
    if (tracer_ != nullptr && tracer_->listens()) tracer_->trace(fmt::format(format, std::forward<Args>(args)...));
  }

  const Options options_;
  Rng rng_;
  Tracer* const tracer_;
  MonoTime now_;  // time of the newest step; never goes back

  // Term and vote. Invariant: term_ never goes back; vote_ changes only from kNobody within a term.
  Term term_;
  NodeId vote_;
  HardState handed_hard_state_;   // as of the newest update
  HardState durable_hard_state_;  // as of the newest Persisted
  std::deque<std::pair<uint64_t, HardState>> hard_states_under_way_;

  Log log_;
  // The memberships in the log, ascending by index; the first one is the base's. Invariant: never empty.
  std::vector<std::pair<Index, Membership>> configs_;
  // Invariant: base <= applied_ <= handed_ <= commit_ <= last. None ever goes back.
  Index commit_;
  Index announced_;  // followers are told at once of commits up to here. Invariant: at most commit_
  Index handed_;     // last entry given to the driver to apply
  Index applied_;
  bool is_apply_behind_ = false;
  size_t tail_bytes_allowed_ = SIZE_MAX;
  bool tells_applied_ = false;
  Distances distances_;
  Micros farthest_{0};  // Invariant: distances_.farthest()

  Role role_ = Role::kFollower;
  NodeId leader_;  // of term_; kNobody if not known
  // When a leader was last heard. Kept when the leader is forgotten: with leases it is a promise not to help elect
  // another leader before leader_heard_ + election_timeout_min. A restarted core does not know its promises, so it
  // starts as if it had just made one.
  std::optional<MonoTime> leader_heard_;
  Micros patience_{0};  // how much longer than usual the leader may be silent
  Index leader_since_;  // our Membership::since as the leader sent it, for results that answer no message of its
  Micros election_timeout_{0};  // drawn anew for every term
  MonoTime election_deadline_;
  std::optional<Index> leader_commit_;  // the highest that a leader has named; it may be beyond our log

  // Candidates only: the answers so far.
  std::map<NodeId, bool> votes_;

  // Leaders only. become_leader() resets all of it.
  std::map<NodeId, Progress> progress_;  // Invariant: exactly the members except this node.
  Index term_start_;                     // our no-op. Invariant: older entries never commit by counting replicas.
  MonoTime heartbeat_due_;
  bool low_traffic_ = false;
  bool idle_ = false;         // nothing to do; heartbeats are rare
  MonoTime active_at_;        // the last time there was something to do
  MonoTime awake_since_;      // silence of peers before this does not count: we were idle
  uint64_t round_ = 0;        // newest leadership round
  std::deque<Round> rounds_;  // for leases: the newest that a quorum has answered, and all after it
  bool lease_dropped_ = false;
  size_t uncommitted_bytes_ = 0;
  std::optional<Transfer> transfer_;
  std::optional<Index> commit_limit_;  // see HoldCommit
  LogMarks marks_;
  MonoTime gather_due_ = MonoTime::infinite();  // the earliest Progress::gathers_until that entries wait for
  // See CommitRule::fence_after: the start of the newest round that a standby has answered, and some later rounds.
  std::optional<MonoTime> standby_asked_at_;
  std::deque<Round> fence_rounds_;

  // Reads, by what they wait for: a round to start, a quorum to answer the round, being forwarded, the leader's answer.
  std::deque<PendingRead> reads_waiting_;
  std::deque<PendingRead> reads_confirming_;  // Invariant: round ascending.
  std::vector<std::pair<uint64_t, MonoTime>> reads_to_forward_;
  std::deque<ForwardedReads> reads_forwarded_;
  size_t reads_forwarded_count_ = 0;
  uint64_t read_context_;

  // A snapshot that the driver is installing. Invariant: while it is set, role_ is kFollower and last > commit_.
  std::optional<SnapshotMeta> installing_;

  Update out_;
  uint64_t update_number_ = 0;
  bool flush_needed_ = false;
  RoleChange reported_role_;
  bool failed_ = false;
  Counters counters_;
  std::unique_ptr<class InvariantChecker> checker_;  // null: not checking
};

}  // namespace flux::raft
