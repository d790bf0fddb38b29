// The reads that wait in a replica, from their arrival until they are answered. Each is in one stage at a time:
//
//   fetching    waits until its keys, and those of all earlier reads, have come from the disk (read_ahead.h)
//   new         arrived in this turn, or gathered while others are being confirmed
//   asked       the core was asked to confirm them; all of them share one ticket
//   confirmed   served as soon as the state machine has applied the log up to an index
//   pending     could not be confirmed; asked again when the leader may have changed
//   expiring    found an expired key, whose expiry must be committed first
//   watching    waits for a short time for the log to be applied, or for copies of it
//   locked      waits until the transactions that had locked its keys have ended
//   searching   reads an index from a snapshot, a little in each round
//   apart       does that on another thread
//
// Owned by one worker; not thread-safe.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <span>
#include <utility>
#include <vector>

#include "kv/index_reads.h"
#include "node/replica/requests.h"

namespace flux::node {

class ReadQueue {
 public:
  void add_fetching(uint64_t fetch, WaitingRead&& read) { fetching_[fetch].push_back(std::move(read)); }
  bool has_fetching() const { return !fetching_.empty(); }
  // Takes the reads of the fetches up to this one.
  std::vector<WaitingRead> take_fetched(uint64_t ended);

  void add_new(WaitingRead&& read);
  bool has_new() const { return !new_.empty(); }
  size_t new_count() const { return new_.size(); }
  // Whether a lease is enough to confirm all new reads.
  bool lease_is_enough() const { return new_by_lease_ == new_.size(); }
  // Whether it is enough for at least one of them.
  bool has_new_by_lease() const { return new_by_lease_ > 0; }
  // Whether there are reads in stage asked.
  bool has_asked() const { return !asked_.empty(); }
  // The new reads wait for the core's answer to `ticket`.
  void ask(uint64_t ticket, MonoTime now);
  struct Asked {
    std::vector<WaitingRead> reads;
    MonoTime at;
  };
  // Without the reads that have left the queue meanwhile.
  Asked take_asked(uint64_t ticket);

  void add_confirmed(Index index, std::vector<WaitingRead> reads);
  // Replaces `reads` by the next ones that the state at `applied` can serve: up to kTogetherMax that want the value of
  // one key of the same keyspace, or one other read. Empty if there is none.
  void take_ready(Index applied, std::vector<WaitingRead>& reads);
  static constexpr size_t kTogetherMax = 32;
  // The reads that take_ready() returns next, or some of them.
  std::span<const WaitingRead> peek_ready(Index applied) const;

  std::vector<WaitingRead> take_confirmed();

  void add_pending(WaitingRead read) { pending_.push_back(std::move(read)); }
  // All pending reads become new ones. Returns whether there were any.
  bool retry_pending();
  // Gives the reads that wait for the state machine at least this deadline. Those of feeds want to end early.
  // `paused`: the present time, if an entry of this replica is paused; the requests wait for that.
  void put_off_deadlines(MonoTime earliest, std::optional<MonoTime> paused);
  // The reads in stages fetching, asked and pending whose deadline has passed.
  std::vector<WaitingRead> take_late_unconfirmed(MonoTime now);
  // The reads in stage confirmed whose deadline has passed.
  // Reads up to `applied` only wait for their turn, and are never late.
  std::vector<WaitingRead> take_late_confirmed(MonoTime now, Index applied);

  void add_expiring(uint64_t ticket, WaitingRead read) { expiring_.emplace(ticket, std::move(read)); }
  // REQUIRES: the ticket was added and not taken yet.
  WaitingRead take_expiring(uint64_t ticket);

  // The replica looks at these reads in every round, and gives up at their `watches_until`.
  void add_watching(WaitingRead read) { watching_.push_back(std::move(read)); }
  bool has_watching() const { return !watching_.empty(); }
  std::vector<WaitingRead> take_watching() { return std::exchange(watching_, {}); }

  struct Locked {
    Version met_at;  // the group's version when the read could first have been served
    WaitingRead read;
  };
  void add_locked(Locked locked) { locked_.push_back(std::move(locked)); }
  bool has_locked() const { return !locked_.empty(); }
  std::vector<Locked> take_locked() { return std::exchange(locked_, {}); }

  struct Searching {
    std::shared_ptr<kv::IndexRead> work;
    api::ReadReply reply;  // as of the snapshot
    WaitingRead read;
    bool has_had_turn = false;
  };
  void add_searching(Searching search) { searching_.emplace_back(std::move(search)).has_had_turn = true; }
  bool has_searching() const { return !searching_.empty(); }
  // The searches that have had a turn, also those that are apart.
  size_t long_search_count() const;
  // Takes the one that has waited longest. REQUIRES: has_searching().
  Searching take_searching();
  void add_apart(uint64_t ticket, Searching search) { apart_.emplace(ticket, std::move(search)); }
  size_t apart_count() const { return apart_.size(); }
  // Nothing if it has left the queue meanwhile.
  std::optional<Searching> take_apart(uint64_t ticket);

  // Takes all reads except those in stage expiring. They leave the queue when the write of the expiry is answered.
  std::vector<WaitingRead> take_all();

  // Reads that wait. O(n).
  size_t count() const;

 private:
  std::vector<WaitingRead> take_new();

  std::map<uint64_t, std::vector<WaitingRead>> fetching_;
  std::vector<WaitingRead> new_;
  size_t new_by_lease_ = 0;  // the reads in new_ that need only a lease
  size_t last_batch_ = 0;    // the next one is likely to be as large
  std::map<uint64_t, Asked> asked_;
  struct Confirmed {
    std::vector<WaitingRead> reads;
    size_t taken = 0;  // so many at the front have left already
  };
  std::map<Index, Confirmed> confirmed_;
  std::vector<WaitingRead> pending_;
  std::vector<WaitingRead> watching_;
  std::vector<Locked> locked_;
  std::deque<Searching> searching_;
  std::map<uint64_t, Searching> apart_;
  std::map<uint64_t, WaitingRead> expiring_;
};

}  // namespace flux::node
