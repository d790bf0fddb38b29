// The keys of one keyspace that the clients of one loop keep in their caches, and the feed that says when they change
// (docs/design/0036-caches.md).
//
// A client that has registered a key before it read it hears of the next change of that key. If the feed cannot promise
// this, because it has not begun, has a gap or is silent, the client hears that all keys may have changed.
//
// Owned by one loop. The trackers share it, and it ends with the last one.
#pragma once

#include <absl/container/inlined_vector.h>

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "api/feed_stream.h"
#include "env/loop.h"
#include "server/proxy.h"

namespace flux::server::resp {

using Prefixes = std::set<std::string, std::less<>>;

// A connection with CLIENT TRACKING. Its functions must not change the keyspace.
class KeyTracker {
 public:
  struct Change {
    std::string_view key;
    Version version;  // 0: the key has not changed, but the table has no room for it any more
  };

  // The tracker hears of all keys with these prefixes, none of which begins with another. Empty: of those that it has
  // registered.
  virtual const Prefixes& prefixes() const = 0;
  // Returns whether the tracker has told its client of a change. If not, a registered key stays so.
  virtual bool on_changes(KeyspaceId keyspace, std::span<const Change> changes) = 0;
  virtual void on_all_changed() = 0;
  // Answers TrackedKeyspace::await_start().
  virtual void on_started(const Status& status) = 0;
  // Answers TrackedKeyspace::catch_up().
  virtual void on_caught_up() {}

 protected:
  ~KeyTracker() = default;
};

class TrackedKeyspace {
 public:
  // A feed that does not advance for so long may be hiding changes. An idle one advances every two seconds.
  static constexpr Micros kSilenceMax = Millis(5'000);

  // `caller`: in a gateway, the owner of `feeds`. `bytes_max` returns the memory that the registered keys may have.
  TrackedKeyspace(env::Loop& loop, api::FeedService& feeds, CallerPtr caller, api::KeyspaceRef keyspace,
                  std::function<size_t()> bytes_max);
  ~TrackedKeyspace();
  TrackedKeyspace(const TrackedKeyspace&) = delete;
  TrackedKeyspace& operator=(const TrackedKeyspace&) = delete;

  // The tracker must leave before it is destroyed. No number is given twice.
  using MemberId = uint64_t;
  MemberId join(KeyTracker& tracker);
  void leave(MemberId member) { members_.erase(member); }
  // Calls on_started(), now or within kSilenceMax: with OK once the feed will have all later changes.
  void await_start(MemberId member);

  // Call it in the turn in which the read of the key is sent.
  void note_read(MemberId member, std::string_view key);
  // Whether the key may have changed at this time or later. For a read whose keys are known only afterwards.
  bool may_have_changed(std::string_view key, MonoTime since) const;
  // Returns whether on_caught_up() will follow, in a later turn: once the member has heard of all writes so far.
  bool catch_up(MemberId member);
  // Returns whether the member had registered the key.
  bool forget(MemberId member, std::string_view key);

 private:
  struct Member {
    KeyTracker* tracker;
    bool has_read = false;  // since it last heard that all keys have changed
    bool awaits_start = false;
  };
  // Members that have left stay in these lists until their key changes or is dropped.
  using Table = std::map<std::string, absl::InlinedVector<MemberId, 2>, std::less<>>;

  void read_on();
  void take(const api::FeedBatch& batch);
  void on_timer();
  void answer_waiting(const Status& status);
  // Tells the members that have read something, also those with prefixes, or all, that all keys may have changed.
  enum class Whom : uint8_t { kReaders, kExposed, kAll };
  void invalidate_all(Whom whom);
  // Tells the members that have registered the key.
  void invalidate(Table::iterator entry, Version version);
  void tell_prefixes(std::vector<KeyTracker::Change> changes);
  void make_room();
  // Answers the calls of catch_up() up to this number.
  void answer_caught_up(uint64_t number);

  env::Loop& loop_;
  api::FeedService& feeds_;
  const CallerPtr caller_;
  const api::KeyspaceRef keyspace_;
  const std::function<size_t()> bytes_max_;
  std::unique_ptr<api::FeedStream> stream_;  // null after an error, until the timer opens another one
  bool has_started_ = false;                 // stream_ knows its place
  bool is_dropped_ = false;                  // the keyspace is gone, and the members have heard of it
  Version resolved_;
  MonoTime advanced_at_;
  env::TimerId timer_;
  std::map<MemberId, Member> members_;
  MemberId last_member_ = 0;
  Table table_;
  size_t table_bytes_ = 0;
  std::string dropped_last_;                               // make_room() goes round the keys
  std::deque<std::pair<uint64_t, MemberId>> catching_up_;  // by FeedStream::catch_up()
  std::vector<MonoTime> changed_at_;                       // by the hash of a key
  MonoTime all_changed_at_;
};

// Finds the TrackedKeyspace for the connections of one loop.
class TrackedKeyspaces {
 public:
  // `bytes_max` returns the memory that the tables of the loop may have together.
  TrackedKeyspaces(env::Loop& loop, std::function<size_t()> bytes_max)
      : loop_(loop), bytes_max_(std::move(bytes_max)) {}

  // The result must not outlive this object.
  std::shared_ptr<TrackedKeyspace> open(api::FeedService& feeds, CallerPtr caller, api::KeyspaceRef keyspace);

 private:
  env::Loop& loop_;
  const std::function<size_t()> bytes_max_;
  std::map<std::pair<api::FeedService*, KeyspaceId>, std::weak_ptr<TrackedKeyspace>> open_;
};

}  // namespace flux::server::resp
