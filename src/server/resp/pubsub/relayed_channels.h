// The subscriptions of one user on one loop of a gateway. A node has each of them once (server/relay.h), and this
// object passes its messages on. If messages may have been lost, all subscribers are disconnected.
//
// Owned by its subscribers.
#pragma once

#include <array>
#include <map>
#include <memory>
#include <set>
#include <string>

#include "server/proxy.h"
#include "server/relay.h"
#include "server/resp/command.h"
#include "server/resp/pubsub/pubsub.h"

namespace flux::server::resp {

class RelayedChannels final : public std::enable_shared_from_this<RelayedChannels> {
 public:
  // The table of one loop, with the objects that take subscribers. Their destructors do not need it.
  struct Open {
    std::map<Caller*, std::weak_ptr<RelayedChannels>> by_caller;
    uint64_t count = 0;  // so far
  };
  static std::shared_ptr<RelayedChannels> of(Open& open, const CallerPtr& caller);
  RelayedChannels(Open& open, CallerPtr caller) : open_(open), caller_(std::move(caller)), number_(++open.count) {}

  // `done` runs in a later turn: with OK when all later messages will come. Also after an error, remove() the names.
  void add(Subscriber& subscriber, SubscriptionKind kind, Arguments names,
           absl::AnyInvocable<void(const Status&)> done);
  void remove(Subscriber& subscriber, SubscriptionKind kind, std::string_view name);
  bool is_closed() const { return is_closed_; }

 private:
  void tell_size(SubscriptionKind kind, std::string_view name, size_t size);
  void listen();
  Status deliver(std::string_view messages) const;
  void close();
  RelayLink& link() const;

  Open& open_;
  const CallerPtr caller_;
  const uint64_t number_;
  bool is_listening_ = false;
  bool is_closed_ = false;
  std::array<std::map<std::string, std::set<Subscriber*>, std::less<>>, kSubscriptionKinds.size()> subscribers_;
};

}  // namespace flux::server::resp
