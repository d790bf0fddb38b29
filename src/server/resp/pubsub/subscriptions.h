// The subscriptions of one connection.
//
// Owned by the connection.
#pragma once

#include <absl/functional/function_ref.h>

#include <array>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/byte_budget.h"
#include "env/loop.h"
#include "server/access/access.h"
#include "server/resp/pubsub/pubsub.h"
#include "server/resp/pubsub/relayed_channels.h"
#include "server/resp/reply.h"

namespace flux::server::resp {

// The connection of a subscriber, as far as messages need it.
class SubscriberConnection {
 public:
  virtual ~SubscriberConnection() = default;
  // The user; null if the client must log in.
  virtual const access::AccountPtr& account() = 0;
  // Whether the client gets no more messages.
  virtual bool is_closing() const = 0;
  // Sends what answers no request, but not before the reply with the number `after`. Unless `last` is null, it
  // follows as a bulk string. Returns false if it had to be copied. REQUIRES: !is_closing().
  virtual bool push(uint64_t after, absl::FunctionRef<void(Reply&)> write,
                    std::shared_ptr<const SharedPayload> last) = 0;
  // What the client has yet to read.
  virtual size_t unread_bytes() const = 0;
  virtual size_t unread_bytes_max() const;  // kUnreadBytesMax
  // Closes the connection soon, without what the client has yet to read.
  virtual void disconnect(std::string_view why) = 0;
};

// Keeps the messages of a connection behind the invalidations of its cache.
class MessageGate {
 public:
  // Whether a message must wait for the invalidations of earlier writes.
  virtual bool holds_messages() const = 0;
  virtual int protocol() const = 0;
  // Leads to Subscriptions::release() in a later turn, once those of all writes so far have been sent.
  virtual void await_invalidations() = 0;

 protected:
  ~MessageGate() = default;
};

// A subscriber that leaves more than this unread is disconnected, as Redis does with the default of
// client-output-buffer-limit: at once, or if it lasts.
inline constexpr size_t kUnreadBytesMax = 32_MiB;
inline constexpr size_t kUnreadBytesForLong = 8_MiB;
inline constexpr Micros kUnreadTimeMax = Millis(60'000);

class Subscriptions final : public Subscriber {
 public:
  // `loop_number`: the place of `loop` in `pubsub`. All references must outlive the object.
  Subscriptions(SubscriberConnection& connection, env::Loop& loop, PubSub& pubsub, size_t loop_number,
                ByteBudget* waiting_bytes, MessageGate* gate = nullptr);

  // kTooLarge: the name is too long, or the names of this connection, or of all, take too much memory.
  Status add(SubscriptionKind kind, std::string_view name);
  // In a gateway, after add(): asks a node for the messages of these names. See RelayedChannels::add().
  void relay(RelayedChannels::Open& open, const CallerPtr& caller, SubscriptionKind kind, Arguments names,
             absl::AnyInvocable<void(const Status&)> done);
  // Does nothing if there is no such subscription.
  void remove(SubscriptionKind kind, std::string_view name);
  // For a gateway's subscription: it stands for so many clients. Does nothing if there is no such subscription.
  void set_clients(SubscriptionKind kind, std::string_view name, uint32_t clients);
  // Ends all. Call it when the connection has ended.
  void clear();

  const std::set<std::string, std::less<>>& names(SubscriptionKind kind) const {
    return names_[static_cast<size_t>(kind)];
  }
  size_t count(SubscriptionKind kind) const { return names(kind).size(); }
  // The number in confirmations: shard channels are counted apart, channels and patterns together.
  size_t reported_count(SubscriptionKind kind) const {
    return kind == SubscriptionKind::kShardChannel
               ? count(kind)
               : count(SubscriptionKind::kChannel) + count(SubscriptionKind::kPattern);
  }
  bool any() const {
    return reported_count(SubscriptionKind::kChannel) + reported_count(SubscriptionKind::kShardChannel) != 0;
  }

  // Messages from now on follow the reply with this number, which confirms a subscription.
  void follow(uint64_t reply) { confirmation_ = reply; }
  // Sends the messages that have waited for the invalidations, or all that wait.
  void release();
  void release_all();
  // The client has read everything.
  void on_drained() { loop_.cancel(std::exchange(unread_timer_, {})); }

  // Subscriber
  void receive(Handout& handout, const std::string* pattern) override;
  void disconnect() override;

 private:
  // Whether the user may still have all subscriptions.
  bool is_allowed();
  // Whether the client reads fast enough to get this message, too.
  bool has_room(const Handout& handout);

  SubscriberConnection& connection_;
  env::Loop& loop_;
  PubSub& pubsub_;
  const size_t loop_number_;
  MessageGate* const gate_;
  ByteBudget* const waiting_bytes_;
  std::array<std::set<std::string, std::less<>>, kSubscriptionKinds.size()> names_;
  size_t name_bytes_ = 0;
  ByteShare names_share_;
  access::AccountPtr checked_;  // the rules that allow all subscriptions; null: they were not checked
  // In a gateway, while there are subscriptions: one for each user as whom the client has subscribed.
  std::vector<std::shared_ptr<RelayedChannels>> relayed_;
  uint64_t confirmation_ = 0;
  env::TimerId unread_timer_;                         // runs while there is more than kUnreadBytesForLong
  std::map<PubSub::Name, uint32_t> further_clients_;  // see set_clients()
  std::string held_;                                  // messages that wait for invalidations
  size_t awaited_bytes_ = 0;                          // at its front: those that the next release() sends
};

}  // namespace flux::server::resp
