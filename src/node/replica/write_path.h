// The way of a write through a replica. A leader gathers and proposes it. Another replica forwards it to the leader, or
// keeps it pending until there is one. The log then shows its outcome (write_path_outcomes.cc).
//
// Owned by one worker; not thread-safe.
#pragma once

#include <functional>
#include <map>
#include <span>
#include <vector>

#include "base/lifetime.h"
#include "node/replica/evictor.h"
#include "node/replica/leadership.h"
#include "node/replica/outcomes.h"
#include "node/replica/quota_guard.h"
#include "node/replica/script_stage.h"
#include "node/replica/wait_gate.h"
#include "node/replica/work_estimate.h"
#include "node/replica/write_queue.h"

namespace flux::node {

class WritePath {
 public:
  // All of these must outlive the path.
  struct Parts {
    ReplicaContext& replica;
    const ReplicaLog& log;
    const ApplyQueue& committed;
    ReadAhead& ahead;
    Leadership& leadership;
    Evictor& evictor;
    WaitQueue& waits;
  };
  struct Reads {
    std::function<void(WaitingRead)> submit;  // confirms the leader for scripts that only read
    std::function<void()> retry_pending;
  };

  WritePath(const Parts& parts, Reads reads);
  ~WritePath();

  // --- Inputs
  void write(const api::WriteRequest& request, api::WriteDone done, const InLane& order = {});
  // Takes an encoded request that was checked. `erases_only`: the request adds no data, so it is accepted above the
  // memory limit and on a short disk.
  void submit(WaitingWrite write, bool erases_only);
  void change_config(raft::ConfigChange change, api::AdminDone done);
  // These two are the replica's own writes. `done` does not run after the path is destroyed.
  void change_group(const kv::ShardCommand& command, absl::AnyInvocable<void()> done);
  void expire(const std::vector<kv::Overdue>& overdue, absl::AnyInvocable<void(const Status&)> done);
  // The keys that expire() has erased.
  uint64_t expired_keys() const { return expired_keys_; }

  // --- A round
  // Gives the core the gathered entries that may go now.
  void propose_gathered(MonoTime now) {
    if (queue_.has_latched() && !core().may_propose().ok()) scripts_.abandon();
    if (may_retry_deferred()) retry_deferred();
    if (ahead_.waits_for_sizes() && !replica_.install && ahead_.fetch_sizes(queue_)) retry_pending();
    bool has_proposed = false;
    for (bool goes_on = true; goes_on && may_propose_next(); has_proposed = true) goes_on = propose_next(now);
    if (has_proposed) entry_waits_ = {};
    entry_waits_.set(queue_.has_gathered() ? wait_of_next() : api::Wait::kNone, now);
  }
  bool may_retry_deferred() const {
    return queue_.has_deferred() && (gate_.may_have_opened() || !core().may_propose().ok());
  }
  bool may_propose_next() const {
    if (!queue_.has_gathered()) return false;
    return (rhythm_.is_beat() || queue_.is_next_entry_full() || !core().may_propose().ok()) && has_room_for_next();
  }
  // Whether the next gathered entry may be given to the core.
  bool has_room_for_next() const { return queue_.has_gathered() && wait_of_next() == api::Wait::kNone; }
  // No event ends this wait.
  bool waits_for_saves() const {
    return queue_.has_gathered() && host_.admission().proposals_wait_for_saves() && !replica_.is_control();
  }
  void on_proposal_result(raft::ProposalResult& result);
  void note_synced(Index index) { queue_.appended().note_synced(index, host_.loop().now()); }
  // The requests and nodes that need the replies of an entry.
  struct Interest {
    bool is_awaited = false;     // by a request here
    bool is_remembered = false;  // for a node that does not see the log
    NodeId reader;               // see kv::StateMachine::apply()
  };
  Interest interest_in(const Entry& entry) const;
  // Takes the replies of an applied entry. They leave with send_answers().
  void on_applied(const Entry& entry, const Interest& interest, std::vector<api::WriteReply>& replies);
  void send_answers() {
    for (Answer& answer : std::exchange(answers_, {})) answer.done(std::move(answer.reply));
    if (quotas_.has_growth()) [[unlikely]]
      end_wait_for_quotas();
  }
  // At a leader: finishes transactions over groups that were decided, and ends the locks of aborted ones.
  void resolve_locks() {
    if (!state_machine_.locks().empty() || !state_machine_.transactions().decisions().empty()) resolver_.watch();
  }

  // --- The rhythm
  // Tells the rhythm what waits here.
  void count_load() {
    const bool can_go = queue_.has_gathered() && replica_.running() && has_room_for_next();
    rhythm_.count(load_, {can_go ? queue_.next_entry_writes() : 0, queue_.has_proposed(), replica_.requests()});
  }
  const Rhythm::Load& load() const { return load_; }
  bool is_beat() const { return rhythm_.is_beat(); }

  // --- Deadlines. Call the first two at intervals, and then retry_pending().
  void fail_late_unproposed(MonoTime now, const Status& no_leader);
  void fail_late_proposed(MonoTime now);
  void put_off_deadlines(MonoTime earliest, std::optional<MonoTime> paused) {
    queue_.put_off_deadlines(earliest, paused);
  }
  // Tries pending requests again. Those that cannot be sent yet become pending again.
  void retry_pending();

  // --- Changes of the replica
  // Aborts the scripts and the batches that run here. Their requests become pending.
  void stop_programs();
  // Returns the writes that were not proposed to the router.
  void retire();
  // Fails proposed writes with `unknown`, and the others with `why`.
  void fail_all(const Status& why, const Status& unknown);
  void fail_config_changes(const Status& why);
  // Call this after each load of the state machine at a start.
  void on_start();
  // A snapshot has replaced the log up to `last`.
  void on_installed(EntryId last);

  // --- Eviction
  // Proposes the next keys of the Evictor, if it is their turn.
  void evict();
  void propose_eviction(const kv::ShardCommand& command, absl::AnyInvocable<void(uint64_t erased)> done);

  // --- State
  // The outcomes of writes from nodes that do not see this log.
  Outcomes& outcomes() { return outcomes_; }
  // Whether requests wait for the outcome of a write that was proposed here or forwarded.
  bool awaits_outcomes() const { return queue_.has_proposed(); }
  // The newest entry whose commit the leader has told in an answer to a forwarded write.
  EntryId told_committed() const { return told_committed_; }
  QuotaGuard& quotas() { return quotas_; }
  const WriteQueue& queue() const { return queue_; }
  const Coordinator& coordinator() const { return coordinator_; }

 private:
  struct Answer {
    api::WriteDone done;
    api::WriteReply reply;
  };

  raft::Core& core() const { return replica_.core(); }

  // --- Into the log
  // Whether a new write may enter. A leader without space for its log also begins to hand over its leadership here.
  Status admit(bool erases_only, std::string_view request = {});
  // Gives a new write its slot and its number.
  void begin(WriteWaiter& waiter);
  // Sets the work of a write that is about to be gathered. Refuses a mixed run whose commands should come apart, and
  // growth beyond a quota.
  Status estimate_work(const api::WriteRequest& request, bool is_run, ExpectedWork& work);
  Status estimate_mixed_run(const api::WriteRequest& run, ExpectedWork& work);
  // Answers a write that was not accepted.
  void refuse(WriteWaiter waiter, const Status& why);
  // Encodes a request into the next entry.
  Status gather(const api::WriteRequest& request, WriteWaiter& waiter);
  // Gathers, forwards or keeps a write, depending on which node leads.
  void route(WaitingWrite write);
  void route_new(WaitingWrite write);
  void retry_deferred();
  void forward(WaitingWrite write);
  void on_forward_result(Term term, uint64_t number, const Result<std::string_view>& answer);
  // Whether writes of clients must wait, because earlier ones may have to be sent again.
  bool holds_writes_back() const;
  // The same for a new write, which must not overtake those that wait already.
  bool must_wait() const {
    const bool returns_gathered =
        (queue_.has_gathered() || queue_.has_latched() || queue_.has_deferred() || coordinator_.count() > 0) &&
        !core().may_propose().ok();
    return holds_writes_back() || queue_.has_pending() || returns_gathered || waits_for_quotas();
  }
  // Writes that wait for a lock do not count, because its end may be among the new ones.
  bool has_writes_that_will_end() const { return queue_.has_proposed() || has_room_for_next(); }
  bool waits_for_quotas() const {
    return quotas_.is_ahead_of_measure() && replica_.leads() && has_writes_that_will_end();
  }
  void end_wait_for_quotas();
  // Whether the next entry must wait until the memory of earlier copies is known. REQUIRES: there is one.
  bool waits_for_copies() const;
  // Returns false if the next entry must wait for another turn.
  // Why the next entry must wait. REQUIRES: there is one.
  api::Wait wait_of_next() const;
  bool propose_next(MonoTime now);
  void propose(MonoTime now, ProposedEntry asked, SharedBytes entry);
  void stage_scripts(MonoTime now, Version stamp);
  // Answers requests that have run without effects, once a quorum has confirmed this leader.
  void confirm_then_answer(ProposedEntry asked);
  // Takes the write if it is a step of a transaction that does not enter the log. REQUIRES: the replica may propose.
  bool take_step(WaitingWrite& write);
  void answer_fetch(WaitingWrite write);
  void keep_pending(WaitingWrite write);
  // Returns a write to the router. If it may not be routed again, it fails, and its sender retries.
  void send_elsewhere(WaitingWrite write);
  // Whether the next entry must wait until more keys are evicted. These two REQUIRE that there is one.
  bool waits_for_eviction() const;
  bool is_eviction_next() const { return queue_.next_write_number() == eviction_number_; }

  // --- Outcomes
  void remember_outcomes(const Entry& entry, std::span<const api::WriteReply> replies);
  void answer_writes(const Entry& entry, std::vector<api::WriteReply>& replies);
  ProposedEntry take_decided(const Entry& entry, std::span<api::WriteReply> replies);
  void answer_forwarded(const Entry& entry, std::span<api::WriteReply> replies);
  // Takes the forwarded writes that will never be applied, now that an entry of term `applied` or a snapshot up to it
  // is. Fails those whose outcome cannot be known.
  void take_lost_forwarded(Term applied, std::vector<WaitingWrite>& lost);
  // Sends writes again that will never be applied.
  void repeat(std::vector<WaitingWrite> lost);
  void fail(std::vector<WriteWaiter> waiters, const Status& status);
  void fail_unknown(std::vector<WriteWaiter> waiters);

  ReplicaContext& replica_;
  ReplicaHost& host_;
  kv::StateMachine& state_machine_;
  const ReplicaLog& log_;
  const ApplyQueue& committed_;
  ReadAhead& ahead_;
  Leadership& leadership_;
  Evictor& evictor_;
  const Reads reads_;

  // Only a simulated log has such small segments that they set the limit.
  WriteQueue queue_{std::min(api::kEntryBytesTarget, log_.entry_bytes_max() / 2)};
  WaitGate gate_;
  WorkEstimate work_{state_machine_};
  QuotaGuard quotas_{replica_};
  Outcomes outcomes_;
  std::map<uint64_t, api::AdminDone> config_changes_;  // by ticket
  Rhythm& rhythm_ = host_.write_rhythm();
  Rhythm::Load load_;
  Version last_stamp_;  // of the entries that this replica has proposed
  EntryId told_committed_;
  size_t copied_bytes_ = 0;  // by the entries that were proposed since none was under way
  uint64_t expired_keys_ = 0;
  uint64_t eviction_number_ = UINT64_MAX;  // of the evictor's newest write
  Resolver resolver_{host_, replica_};
  Coordinator coordinator_;
  ScriptStage scripts_;
  api::WaitClock entry_waits_;  // of the next gathered entry
  bool is_confirming_scripts_ = false;
  std::vector<Answer> answers_;
  std::vector<api::Command> commands_;  // memory that is reused
  Lifetime lifetime_;
};

}  // namespace flux::node
