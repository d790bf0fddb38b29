// Follows the events of a store for the watchers of one loop, and keeps the newest ones in a ring. A watcher has no
// queue: it is a revision, and a stream whose watchers have fallen out of the ring reads for itself. Without a quorum,
// the tail follows the nearest replica.
#pragma once

#include <deque>
#include <memory>

#include "env/scoped_timer.h"
#include "server/etcd/logins.h"
#include "server/etcd/watch_index.h"

namespace flux::server::etcd {

// An event as fields of protobuf's Event.
struct WireEvent {
  explicit WireEvent(const store::DatedEvent& dated);
  // Appends it as an event of a WatchResponse.
  void add_to(std::string& out, bool with_previous) const;

  int64_t revision;
  bool is_deletion;
  std::string key;
  std::string present;
  std::string previous;  // empty: there is none
};

// All events that some keys had in the revisions [from, through].
struct Batch {
  Interval keys;
  int64_t from = 0;
  int64_t through = 0;
  std::vector<WireEvent> events = {};
  std::vector<uint32_t> by_key = {};  // places in `events`
  size_t bytes = 0;
  // Set if the batch is one revision with too many events to keep. They lie in this interval.
  std::optional<Interval> large = {};
};
using BatchPtr = std::shared_ptr<const Batch>;

// Reads the next batch from `from` on, up to `through` at most. It is null after an error.
using BatchDone = absl::AnyInvocable<void(const Outcome&, BatchPtr)>;
void read_batch(Link& link, const Terms& terms, Interval keys, int64_t from, int64_t through, BatchDone done);

class Tail {
 public:
  class Listener {
   public:
    virtual ~Listener() = default;
    // After false, the tail calls on_closed() and drops the listener.
    virtual bool is_open() const = 0;
    virtual void on_closed() = 0;
    // The watcher has no events between those that it was told of before and this revision, but may have some from
    // there on. on_progress() follows.
    virtual void on_events(int64_t watcher, int64_t from) = 0;
    virtual void on_progress() = 0;
    virtual void on_rules() = 0;
    // The store is another one, whose revision is lower.
    virtual void on_reset() = 0;
    // Called several times a second.
    virtual void on_tick() = 0;
  };

  // The references must outlive the tail.
  Tail(env::Loop& loop, Link& link, Logins& logins) : loop_(loop), link_(link), logins_(logins) {}

  // Returns a number for the listener. The tail reads only while it has listeners.
  uint64_t add(std::shared_ptr<Listener> listener);
  // The watchers that learn of their events, by the numbers of their listeners.
  WatchIndex& index() { return index_; }
  // Runs `done` once through() and the loop's rules have all that was acknowledged before this call. Unless it
  // `needs_quorum`, an outage does not hold that up.
  void sync(bool needs_quorum, env::Task done);

  // These three are valid after a sync().
  int64_t through() const { return through_; }
  const Outcome& newest() const { return newest_; }
  // The batch with a revision; null if the ring does not have it.
  const Batch* find(int64_t revision) const;

 private:
  struct Sync {
    int64_t revision = 0;
    bool needs_quorum = false;
    env::Task done;
  };

  void poll();
  void on_read(const Outcome& outcome, size_t syncs, BatchPtr batch);
  void take(const Outcome& outcome, BatchPtr batch);
  void wake(const WatchIndex::Member& member, int64_t from);
  void wake_for(const Batch& batch);
  void restart_at(int64_t revision);
  void await();
  void tick();

  env::Loop& loop_;
  Link& link_;
  Logins& logins_;
  std::map<uint64_t, std::shared_ptr<Listener>> listeners_;
  uint64_t last_number_ = 0;
  WatchIndex index_;
  uint64_t batches_ = 0;
  absl::btree_set<uint64_t> woken_;
  std::deque<BatchPtr> ring_;  // Invariant: each follows the one before, and the last ends at through_
  size_t ring_bytes_ = 0;
  int64_t through_ = 0;  // 0: the tail rests
  Outcome newest_;
  uint64_t told_rules_ = 0;
  std::deque<Sync> unread_syncs_;
  std::deque<Sync> syncs_;
  bool is_reading_ = false;
  bool must_read_again_ = false;
  int64_t awaited_ = 0;  // the revision after which a wait is under way
  bool is_ticking_ = false;
  env::ScopedTimer timer_{loop_};
};

}  // namespace flux::server::etcd
