// The way of a read through a replica: the core confirms it, and it is served once the state machine has applied the
// log that far. Some reads need not wait for the leader (read_path_local.cc).
//
// Owned by one worker; not thread-safe.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string_view>
#include <vector>

#include "base/lifetime.h"
#include "node/replica/derived_indexes.h"
#include "node/replica/key_feed_keeper.h"
#include "node/replica/long_reads.h"
#include "node/replica/read_queue.h"
#include "node/replica/wait_queue.h"
#include "node/replica/write_path.h"

namespace flux::node {

class ReadPath {
 public:
  // The references must outlive the path. A read may need a write first, such as the expiry of its key.
  ReadPath(ReplicaContext& replica, ReadAhead& ahead, Evictor& evictor, WaitQueue& waits, WritePath& writes);
  ~ReadPath();
  ReadPath(const ReadPath&) = delete;
  ReadPath& operator=(const ReadPath&) = delete;

  void submit(WaitingRead read);
  // Reports OK once this replica has applied all that its group had committed a moment ago, or else an error soon.
  // During a long entry, it suffices that the log has all that, if the replica has caught up before.
  void confirm_caught_up(api::AdminDone done);

  // --- A round
  // Goes on with the reads whose keys have come from the disk.
  void take_fetched();
  // Whether there are new reads, and a lease can confirm all of them.
  bool needs_only_lease() const { return queue_.has_new() && queue_.lease_is_enough(); }
  // Reads by lease need not wait for anybody.
  bool may_confirm() const { return queue_.has_new() && (rhythm_.is_beat() || queue_.has_new_by_lease()); }
  // Asks the core to confirm the new reads. `by_lease`: needs_only_lease() was true before `now` was taken.
  void confirm(MonoTime now, bool by_lease);
  void on_read_result(raft::ReadResult& result);
  void answer();

  // --- The rhythm
  // Tells the rhythm what waits here.
  void count_load() { rhythm_.count(load_, {queue_.new_count(), queue_.has_asked(), replica_.requests()}); }
  const Rhythm::Load& load() const { return load_; }
  bool is_beat() const { return rhythm_.is_beat(); }

  // --- At intervals
  void fail_late(MonoTime now, const Status& no_leader);
  void put_off_deadlines(MonoTime earliest, std::optional<MonoTime> paused) {
    queue_.put_off_deadlines(earliest, paused);
  }
  void retry_pending() {
    if (queue_.retry_pending()) replica_.wake();
  }
  void end_idle_key_feeds(MonoTime now) { key_feeds_.end_idle_feeds(now, replica_.leads()); }

  // --- Changes of the replica
  // Returns the reads that wait for this node's disk to the router.
  void pass_by_disk();
  // Returns all reads to the router.
  void retire();
  void fail_all(const Status& why);
  void forget_confirmation() { confirmed_.reset(), has_caught_up_ = false; }

  const ReadQueue& queue() const { return queue_; }
  // Reads that wait. O(n).
  size_t count() const { return queue_.count() + long_reads_.count() + derived_.search_count(); }
  DerivedIndexes& derived_indexes() { return derived_; }

 private:
  raft::Core& core() const { return replica_.core(); }

  // Lets a read that has a slot wait for its confirmation, or for the log.
  void enqueue(WaitingRead&& read);
  // Lets the cache misses of the next reads overlap, if they are queries of one key each. Returns their number.
  size_t prefetch_queries();
  void serve(WaitingRead read);
  // Fills in outcome_. Returns false if that would take too long.
  bool read_on_loop(const api::ReadRequest& request, WallMillis wall);
  void serve_long(WaitingRead read, WallMillis wall);
  // Returns whether it has taken the read, because the outcome is no answer.
  bool goes_another_way(WaitingRead& read, const kv::ReadOutcome& outcome);
  // Returns whether no read is left.
  bool refuse_in_recovery(std::vector<WaitingRead>& reads);
  // Returns whether it has taken the read, to confirm it again.
  bool has_lost_lease(WaitingRead& read);
  // `reply` is the result of reply_for().
  void send_outcome(WaitingRead& read, kv::ReadOutcome& outcome, api::ReadReply reply);
  // The reply to a read of the present state, without its result.
  api::ReadReply reply_for(const WaitingRead& read);
  std::vector<WaitingRead> take_all();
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
  // For its reply.
  api::Stages stages_of(const WaitingRead& read);
  void end_feed_wait(WaitingRead read);
  void move_clock(const kv::ShardCommand& command = kv::EndFeed{.keyspace = KeyspaceId()});
  void commit_expiry_then_read(const std::vector<kv::Overdue>& overdue, WaitingRead read);
  // Counts the keys that the read has found, or answers its api::Aspect::kUse.
  void note_uses(const api::ReadRequest& read, kv::ReadOutcome& outcome);
  // Returns a read to the router. If it may not be routed again, it fails, and its sender retries.
  void send_elsewhere(WaitingRead read);

  // --- Reads that meet transactions over groups (docs/design/0033-transactions.md)
  // Serves a read while there are locks, or lets it wait. See ReadQueue::Locked.
  void serve_under_locks(WaitingRead read, Version met_at);
  void read_as_program(WaitingRead read);

  // --- Reads of indexes take turns with all other work of the loop (docs/design/0034-indexes.md)
  void begin_search(WaitingRead read, WallMillis wall);
  // Works on a search for a short time, on another thread while the disk is slow.
  void go_on_searching(ReadQueue::Searching search);
  // Answers the search, or lets it wait for its next turn.
  void end_turn_of_search(ReadQueue::Searching search, Result<bool> has_ended);
  void answer_search(WaitingSearch search, const Result<index::GroupAnswer>& answer);

  // --- Reads without the leader, and copies
  // Whether this replica has every write of other groups in the read's positions whose key it serves.
  bool may_ignore_other_groups(const WaitingRead& read) const;
  // Whether the commit of the index is known, or about to be.
  bool expects_commit(Index index);
  // Asks for the next confirmation while the last one still serves reads with this bound.
  void renew_confirmation(Millis age_max);
  void note_confirmed(Index index, MonoTime asked_at);
  // Whether a recent confirmation lies at or before the index.
  bool is_confirmed_through(Index index) const;
  // `probe` is null once it has been answered.
  void look_at_probe(std::shared_ptr<api::AdminDone> probe, MonoTime until);
  void watch_copies(WaitingRead read);
  // Goes on with the watching reads whose wait is over.
  void look_at_watching();

  ReplicaContext& replica_;
  ReplicaHost& host_;
  kv::StateMachine& state_machine_;
  ReadAhead& ahead_;
  Evictor& evictor_;
  WritePath& writes_;

  ReadQueue queue_;
  Rhythm& rhythm_ = host_.read_rhythm();
  Rhythm::Load load_;
  // The newest confirmation of reads: the state at `index` includes every write that was acknowledged before `at`.
  struct Confirmed {
    Index index;
    MonoTime at;
  };
  std::optional<Confirmed> confirmed_;
  std::map<uint64_t, MonoTime> renewals_;  // confirmations that no read waits for, by ticket: when they were asked for
  MonoTime renewed_at_;
  bool has_caught_up_ = false;  // as an earlier probe has found
  bool is_moving_clock_ = false;
  MonoTime move_clock_not_before_;        // for an idle feed
  Version read_version_max_{UINT64_MAX};  // while a read is served: the version of the oldest lock on its keys
  WaitQueue& waits_;
  KeyFeedKeeper key_feeds_;
  LongReads long_reads_;
  DerivedIndexes derived_;

  // Memory that is reused from one read to the next.
  kv::ReadOutcome outcome_;
  size_t served_bytes_ = 0;  // values that answer() has handed out in this round
  std::vector<std::string_view> read_keys_;
  std::vector<WaitingRead> ready_reads_;
  Lifetime lifetime_;
};

}  // namespace flux::node
