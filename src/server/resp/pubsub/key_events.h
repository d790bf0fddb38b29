// Publishes the events of keys that notify-keyspace-events allows. Each node publishes those of the whole cluster.
// In cluster mode clients subscribe at every master, so a node publishes only the events of the slots that it leads.
//
// The events come from the key feeds of the databases. A feed is read only while a client of this node has a
// subscription to such channels and the setting allows them. If changes are lost, or the feed is silent for long, these
// clients are disconnected: Redis's protocol has no other way to tell them.
//
// Works on the first loop of the node. Thread-safe where it says so.
#pragma once

#include <absl/functional/any_invocable.h>

#include <atomic>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "api/feed_stream.h"
#include "api/slot_owners.h"
#include "server/loop_services.h"
#include "server/resp/pubsub/pubsub.h"

namespace flux::server::resp {

// A set of Redis's letters for classes of events, with a bit for each.
using EventClasses = uint32_t;
// kInvalidArgument has Redis's words.
Result<EventClasses> parse_event_classes(std::string_view letters);
// The letters in Redis's order, and A for all classes that it stands for.
std::string event_letters(EventClasses classes);

inline constexpr std::string_view kEventsSetting = "notify-keyspace-events";
// Begins the broadcast by which all nodes take the letters after it. No published message begins with this byte.
inline constexpr std::string_view kEventsChanged = "\x03";

struct KeyEvent {
  EventClasses of_class = 0;
  std::string_view name;
};
// The events that Redis has for a change, in their order. Empty for a range that was cleared.
std::vector<KeyEvent> events_of(const api::Change& change);

class KeyEvents {
 public:
  // `services`: those of the first loop of `pubsub`. Both must outlive this object, which must not outlive its loop.
  // `owners` likewise; null unless the door is in cluster mode.
  KeyEvents(const LoopServices& services, PubSub& pubsub, const api::SlotOwners* owners = nullptr);
  ~KeyEvents();
  KeyEvents(const KeyEvents&) = delete;
  KeyEvents& operator=(const KeyEvents&) = delete;

  // Thread-safe.
  EventClasses classes() const { return classes_; }
  void set_classes(EventClasses classes);
  // Whether a subscription to this name may match events that are published now. Then it needs when_ready().
  bool concerns(SubscriptionKind kind, std::string_view name) const;
  // Calls `done` on `loop` once all later changes will reach the subscriptions that exist now. kTimeout: a feed cannot
  // be read.
  using Ready = absl::AnyInvocable<void(const Status&)>;
  void when_ready(env::Loop& loop, Ready done);

 private:
  struct Feed {
    std::unique_ptr<api::FeedStream> stream;
    bool is_ready = false;  // its place is known
    MonoTime heard;
  };
  using FeedPtr = std::shared_ptr<Feed>;
  struct Waiter {
    env::Loop* loop;
    Ready done;
    MonoTime until;
  };

  // Opens the feeds that are needed now, closes the others, and answers when_ready(). On the first loop.
  void reconcile();
  void reconcile_later();
  void on_timer();
  bool is_wanted(int database) const;
  // Whether all feeds that are needed have begun.
  bool is_ready() const;
  void open(int database);
  void read_on(int database, const FeedPtr& feed);
  void take(int database, const FeedPtr& feed, const api::FeedBatch& batch);
  void disconnect_subscribers(int database, std::string_view why);
  void publish(int database, const api::Change& change);
  void answer(Waiter& waiter, const Status& status);

  const LoopServices services_;
  PubSub& pubsub_;
  const api::SlotOwners* const owners_;
  std::atomic<EventClasses> classes_ = 0;
  std::map<int, FeedPtr> feeds_;  // by database
  std::vector<Waiter> waiters_;   // at most one for each connection
  env::TimerId timer_;            // runs while a feed is needed
};

}  // namespace flux::server::resp
