// Passes published messages to the subscribers of this node, on all of its loops.
//
// Each loop has its own subscribers. An index that all loops share says how many subscribers each loop has for a
// channel or pattern. So a publisher learns how many clients get its message, and the message goes only to loops with
// subscribers. Messages that are published on one loop reach a subscriber in their order.
//
// Thread-safe, except for functions with the parameter `loop`: call these on that loop. It is the loop's place in the
// constructor's list.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <shared_mutex>
#include <span>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "api/limits.h"
#include "base/fields.h"
#include "commands/words.h"
#include "env/loop.h"
#include "server/resp/pipeline/shared_output.h"
#include "server/resp/pubsub/audiences.h"

namespace flux::server::resp {

// Each event is published twice: `__keyspace@0__:KEY` gets the event, and `__keyevent@0__:EVENT` the key.
enum class EventChannel : uint8_t { kKeyspace, kKeyevent };
inline constexpr std::array kEventChannels = {EventChannel::kKeyspace, EventChannel::kKeyevent};

// The size of a channel: a key fits in, with the prefix of its events.
inline constexpr size_t kChannelBytesMax = api::kKeyBytesMax + 32;

struct Message {
  bool is_sharded = false;  // published by SPUBLISH
  bool is_event = false;    // of a key. Never dropped, because its publisher waits for when_delivered()
  std::string channel;
  std::string payload;
  // Its memory while it waits.
  size_t cost() const { return channel.size() + payload.size() + 200; }
  // The format in which nodes pass messages on: docs/formats/peer.md.
  static void fields(auto& self, auto& io) { io(self.is_sharded, self.channel, self.payload); }
};
using MessagePtr = std::shared_ptr<const Message>;

// A message while the subscribers of one loop get it.
struct Handout {
  const Message& message;
  std::shared_ptr<const SharedPayload> payload = nullptr;  // if it is large: made by the first subscriber, for all
  bool is_copied = false;  // a subscriber could not share it, and so the next ones may not either
};

// A client with subscriptions. Belongs to one loop.
class Subscriber {
 public:
  virtual ~Subscriber() = default;
  // `pattern`: the subscription that matches, if it is a pattern. Must not change any subscription.
  virtual void receive(Handout& handout, const std::string* pattern) = 0;
  // Closes its connection soon, because messages are lost.
  virtual void disconnect() = 0;
};

struct PubSubStats {
  uint64_t channels = 0;  // with subscribers
  uint64_t patterns = 0;
  uint64_t shard_channels = 0;
  uint64_t messages = 0;  // published here or by other nodes
  uint64_t dropped = 0;   // deliveries to a loop that had too many to do
};

class PubSub {
 public:
  explicit PubSub(std::vector<env::Loop*> loops);

  // Sets what is called, on any loop, after an answer of has_listeners() has changed. Call it before the loops run.
  void set_on_listeners_changed(std::function<void()> changed) { on_listeners_changed_ = std::move(changed); }

  // REQUIRES: the subscriber has no such subscription; remove() it before the subscriber is destroyed.
  void add(size_t loop, Subscriber& subscriber, SubscriptionKind kind, const std::string& name);
  void remove(size_t loop, Subscriber& subscriber, SubscriptionKind kind, const std::string& name);

  // One subscription of a gateway stands for all its clients with that name. This counts the further ones.
  // REQUIRES: the subscription exists; take them away before it ends.
  void add_further(SubscriptionKind kind, const std::string& name, int64_t count);
  // The further clients of gateways, and the subscribers of other nodes.
  DistantAudiences& distant() { return distant_; }

  // Sets what is called, on any loop, when take_changed() has something again. Call it before the loops run.
  void set_on_changed(std::function<void()> changed) { on_changed_ = std::move(changed); }
  using Name = std::pair<SubscriptionKind, std::string>;
  // The names whose audience at this node and its gateways has changed since the last call.
  std::set<Name> take_changed();
  std::set<Name> all_names() const;
  Audience audience_of(const Name& name) const;

  // Passes the message on, and returns the number of subscriptions on this node that match. Subscribers on `loop` get
  // it before this returns, unless earlier messages wait; others get it soon. A loop that has too many messages to pass
  // on already does not get this one.
  size_t publish(size_t loop, MessagePtr message);
  // The same. It allocates nothing if the message need not wait.
  size_t publish(size_t loop, Message&& message);
  // The same without the count. It matches no pattern, so it is quick however many there are.
  void publish_soon(const MessagePtr& message);
  // Calls `done` on `loop` when all messages that were published there before have reached their subscribers.
  void when_delivered(size_t loop, env::Task done);
  // Disconnects the subscribers that may get events of this database.
  void disconnect_listeners(int database);
  void disconnect_all();

  // The channels with subscribers that match `pattern`, sorted.
  std::vector<std::string> names(SubscriptionKind kind, std::string_view pattern) const;
  size_t count(SubscriptionKind kind, std::string_view name) const;
  // Returns the number of subscriptions that a message would reach.
  size_t count_receivers(std::string_view channel, bool is_sharded) const;
  // Returns about `bytes_max` of audiences: first of the `likely` channels, then of patterns, then of other channels.
  std::vector<Audience> audiences(std::span<const std::string_view> likely, size_t bytes_max) const;
  PubSubStats stats() const;
  // Whether a client has a subscription that may match such channels of this database.
  bool has_listeners(int database, EventChannel channel) const {
    return event_listeners_[static_cast<size_t>(database)][static_cast<size_t>(channel)] != 0;
  }

 private:
  template <typename Value>
  using Names = std::array<std::map<std::string, Value, std::less<>>, kSubscriptionKinds.size()>;

  // The subscribers of one loop.
  struct Part {
    env::Loop* loop = nullptr;
    Names<std::set<Subscriber*>> subscribers;
    std::atomic<size_t> patterns = 0;
    std::mutex mutex;
    // Guarded by mutex. A task runs once the messages before it are delivered. The loop works on it unless it is empty.
    std::deque<std::variant<MessagePtr, env::Task>> waiting;
    std::atomic<size_t> waiting_bytes = 0;  // of its messages
    std::atomic<uint64_t> dropped = 0;
  };
  struct Entry {
    size_t total = 0;
    uint64_t further = 0;  // see add_further()
    std::vector<uint32_t> by_loop;
  };

  static size_t deliver(const Part& part, const Message& message);
  // The subscriptions of each loop that a message reaches; with `assumes_match`, all patterns.
  std::vector<size_t> count_by_loop(const Message& message, bool assumes_match) const;
  static void pass_on(Part& part, const MessagePtr& message);
  static void add_waiting(Part& part, std::variant<MessagePtr, env::Task> next);
  static void deliver_waiting(Part& part);
  // REQUIRES: mutex_ is held.
  void note_changed(SubscriptionKind kind, const std::string& name);
  void count_listener(SubscriptionKind kind, std::string_view name, bool comes);
  void disconnect_if(const std::function<bool(SubscriptionKind, std::string_view name)>& matches);

  std::vector<std::unique_ptr<Part>> parts_;
  std::function<void()> on_listeners_changed_;
  std::atomic<uint64_t> messages_ = 0;
  mutable std::shared_mutex mutex_;
  Names<Entry> index_;  // guarded by mutex_
  // The number of subscriptions that may match the events of each database, by EventChannel.
  std::array<std::array<std::atomic<size_t>, kEventChannels.size()>, commands::kDatabases> event_listeners_ = {};
  std::function<void()> on_changed_;
  std::set<Name> changed_;  // guarded by mutex_
  DistantAudiences distant_;
};

// Whether a subscription may match a channel that begins with `prefix`.
bool may_match(SubscriptionKind kind, std::string_view name, std::string_view prefix);
// The beginning of the channels for the events of a database.
std::string events_prefix(int database, EventChannel channel);

}  // namespace flux::server::resp
