// The writes that wait in a replica, from their arrival until they are answered. Each is in one stage at a time:
//
//   deferred    behind blocked clients, before it is gathered (wait_gate.h)
//   gathered    part of an entry that is not proposed yet: the turn goes on, or too much is uncommitted
//   latched     taken out of that entry until a slow script has ended, or a lock is released (script_stage.h)
//   proposed    given to the consensus core, which has not said yet whether it appended the entry
//   appended    in the log of this node, which leads or has led (Waiters)
//   pending     no leader is known, or the outcome of earlier writes must be known first
//   forwarded   sent to the leader, which has not answered yet
//
// A write may pass through several stages, and go back: if the core refuses its entry, or its leader is lost, it is
// gathered, pending or forwarded again. Writes that are sent again keep their order.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <absl/functional/function_ref.h>

#include <algorithm>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "api/limits.h"
#include "node/replica/requests.h"

namespace flux::node {

class WriteQueue {
 public:
  // Requests share an entry until it has this size.
  explicit WriteQueue(size_t entry_bytes_target = api::kEntryBytesTarget) : entry_bytes_target_(entry_bytes_target) {}

  // Adds a request to the entry under construction. `append` writes the encoded request behind the bytes it is given.
  // If it fails, nothing is added and the caller keeps the waiter.
  Status gather(WriteWaiter& waiter, absl::FunctionRef<Status(std::string&)> append);
  bool has_gathered() const { return !gathered_.empty(); }
  // The size of the oldest entry, in bytes and in writes. REQUIRES: has_gathered().
  size_t next_entry_bytes() const { return gathered_.front().bytes.size(); }
  size_t next_entry_writes() const { return gathered_.front().waiters.size(); }
  uint64_t next_write_number() const { return gathered_.front().waiters.front().number; }
  bool is_next_entry_full() const {
    return next_entry_bytes() >= entry_bytes_target_ ||
           (gathered_.size() > 1 && (gathered_.front().work_bytes > 0 || gathered_.front().is_closed));
  }
  // The bytes that the oldest entry may add by copies.
  size_t next_entry_copies() const { return gathered_.front().copies ? gathered_.front().work_bytes : 0; }
  bool next_entry_has_scripts() const { return gathered_.front().has_scripts; }
  const EntryDraft& next_entry() const { return gathered_.front(); }
  // Later writes begin another entry.
  void close_next_entry() { gathered_.front().is_closed = true; }
  EntryDraft take_gathered();
  std::vector<WriteWaiter> take_gathered_if(absl::FunctionRef<bool(const WriteWaiter&)> is_taken);
  // Gathers writes again, before all others.
  void gather_first(std::vector<WaitingWrite> writes);
  // The same for writes that may well go on waiting. The retry is under way until all that is gathered now has been
  // taken. Retries that come sooner could pass the same writes for ever.
  void retry_first(std::vector<WaitingWrite> writes);
  bool is_retry_under_way() const;
  // Gathers a write before all others, in an entry that no other one joins.
  void gather_alone_first(WaitingWrite write);

  void add_latched(WaitingWrite write);
  bool has_latched() const { return !latched_.empty(); }
  std::vector<WaitingWrite> take_latched();
  void gather_latched() { gather_first(take_latched()); }

  void add_deferred(WaitingWrite write);
  bool has_deferred() const { return !deferred_.empty(); }
  size_t deferred_count() const { return deferred_.size(); }
  std::vector<WaitingWrite> take_deferred();
  // The lowest number at the front of the stages between gathering and applying; UINT64_MAX if they are empty.
  uint64_t first_under_way() const;

  // `ticket` is that of the proposal.
  void add_proposed(uint64_t ticket, ProposedEntry entry);
  // REQUIRES: the ticket was added and not taken yet.
  ProposedEntry take_proposed(uint64_t ticket);

  Waiters& appended() { return appended_; }
  const Waiters& appended() const { return appended_; }

  void add_pending(WaitingWrite write);
  bool has_pending() const { return !pending_.empty(); }
  const std::map<uint64_t, WaitingWrite>& pending() const { return pending_; }
  // In the order of their numbers.
  std::vector<WaitingWrite> take_pending();

  // All forwarded writes are with the leader of one term, so before a write is forwarded in another term, the outcome
  // of the earlier ones must be known. The reference is valid until the write is taken.
  const WaitingWrite& add_forwarded(Term term, WaitingWrite write);
  bool has_forwarded() const { return !forwarded_.empty(); }
  // The term of the forwarded writes. REQUIRES: has_forwarded().
  Term forwarded_in() const { return forwarded_in_; }
  // Null if the write, as it was sent in this term, is not forwarded any more.
  std::optional<WaitingWrite> take_forwarded(Term term, uint64_t number);
  // Takes all of them, because the log shows that none will be applied. Those that a snapshot may include are added to
  // `unknown`, and so are programs that have run without a trace in the log before later writes of their lanes.
  std::vector<WaitingWrite> take_lost_forwarded(std::vector<WriteWaiter>& unknown);
  // The leader's answer was lost: only the log can show the outcome. The write waits for it until `until` or its
  // deadline. If it turns out to be lost, it is sent again with all the time that it has left.
  void doubt_forwarded(Term term, uint64_t number, MonoTime until);
  bool doubts_forwarded() const { return in_doubt_ > 0; }
  // A snapshot has replaced a part of the log, and may include forwarded writes.
  void hide_forwarded();
  // The write waits on for the answer of its leader, and is never sent again.
  void note_forwarded_applied(Term term, uint64_t number);

  // Call these when a write has succeeded.
  void note_served(uint64_t number) { first_served_ = std::min(first_served_, number); }
  void note_forwarded_served(const WriteWaiter& waiter);
  // Waiting in a queue that moves is no fault. So the writes of connections that are behind one that was served since
  // the last call get at least this deadline.
  void extend_deadlines(MonoTime deadline);
  // Gives all writes at least this deadline, except those whose answer was lost.
  // `paused`: the present time, if an entry of this replica is paused; the requests wait for that.
  void put_off_deadlines(MonoTime earliest, std::optional<MonoTime> paused);
  // Gives late transactions over groups more time, unless their answer was lost. Only the leader knows how much they
  // have to do, and it answers by its own deadline.
  void put_off_forwarded_transactions(MonoTime now, Micros timeout);

  // Writes whose deadline has passed.
  std::vector<WriteWaiter> take_late_gathered(MonoTime now) {
    return take_gathered_if([now](const WriteWaiter& waiter) { return waiter.deadline <= now; });
  }
  std::vector<WriteWaiter> take_late_pending(MonoTime now);
  std::vector<WriteWaiter> take_late_forwarded(MonoTime now);

  // Whether there are writes that were proposed here or forwarded. Only the log can tell their outcome.
  bool has_proposed() const { return !proposed_.empty() || !appended_.empty() || !forwarded_.empty(); }
  std::vector<WriteWaiter> take_all_proposed();
  // Takes all other writes, each with its request.
  std::vector<WaitingWrite> take_all_unproposed();

  // The api::queued_bytes() of requests that are deferred, gathered, latched or pending.
  size_t bytes() const { return deferred_bytes_ + gathered_bytes_ + latched_bytes_ + pending_bytes_; }
  // Requests that wait. O(n).
  size_t count() const;
  void check_invariants() const;

 private:
  const size_t entry_bytes_target_;
  // Visits the writes that wait for the log or for the leader.
  void for_each_in_line(absl::FunctionRef<void(WriteWaiter&)> visit);

  std::vector<WaitingWrite> deferred_;
  size_t deferred_bytes_ = 0;
  std::deque<EntryDraft> gathered_;
  size_t gathered_bytes_ = 0;  // Invariant: the sum over the waiters of gathered_
  size_t last_writes_ = 0;     // of the newest entry; the next one is likely to have as many
  std::vector<WaitingWrite> latched_;
  size_t latched_bytes_ = 0;
  std::map<uint64_t, ProposedEntry> proposed_;
  Waiters appended_;
  std::map<uint64_t, WaitingWrite> pending_;  // by number
  size_t pending_bytes_ = 0;                  // Invariant: the sum over pending_

  struct Forwarded {
    WaitingWrite write;
    bool in_doubt = false;
    bool may_be_applied = false;
    MonoTime doubt_ends = MonoTime::infinite();
  };
  std::map<uint64_t, Forwarded> forwarded_;  // by number
  Term forwarded_in_;
  size_t in_doubt_ = 0;                         // Invariant: as many as in forwarded_
  std::map<uint64_t, uint64_t> newest_served_;  // by lane: the numbers of writes that were served before earlier ones
  uint64_t first_served_ = UINT64_MAX;          // since extend_deadlines()
};

}  // namespace flux::node
