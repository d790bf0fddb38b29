#include "server/resp/pubsub/relayed_channels.h"

#include <algorithm>
#include <utility>

#include "server/loop_services.h"
#include "server/resp/parser.h"

namespace flux::server::resp {

std::shared_ptr<RelayedChannels> RelayedChannels::of(Open& open, const CallerPtr& caller) {
  std::weak_ptr<RelayedChannels>& known = open.by_caller[caller.get()];
  std::shared_ptr<RelayedChannels> channels = known.lock();
  if (channels == nullptr) known = channels = std::make_shared<RelayedChannels>(open, caller);
  return channels;
}

RelayLink& RelayedChannels::link() const { return *caller_->services().relay; }

void RelayedChannels::add(Subscriber& subscriber, SubscriptionKind kind, Arguments names,
                          absl::AnyInvocable<void(const Status&)> done) {
  RelayRequest request{.subscriber = number_, .words = {subscribe_command(kind)}};
  for (const std::string_view name : names) {
    std::set<Subscriber*>& audience = subscribers_[static_cast<size_t>(kind)][std::string(name)];
    if (audience.insert(&subscriber).second && audience.size() > 1) tell_size(kind, name, audience.size());
    request.words.push_back(name);
  }
  link().send(request,
              [self = shared_from_this(), done = std::move(done)](const Result<std::string_view>& answer) mutable {
                if (answer.ok() && !self->is_closed_ && !std::exchange(self->is_listening_, true)) self->listen();
                done(answer.status());
              });
}

void RelayedChannels::remove(Subscriber& subscriber, SubscriptionKind kind, std::string_view name) {
  auto& by_name = subscribers_[static_cast<size_t>(kind)];
  const auto found = by_name.find(name);
  if (found == by_name.end() || found->second.erase(&subscriber) == 0) return;
  if (!found->second.empty()) return tell_size(kind, name, found->second.size());
  link().send({.subscriber = number_, .words = {unsubscribe_command(kind), name}}, [](const auto&) {});
  by_name.erase(found);
  if (std::ranges::all_of(subscribers_, [](const auto& each) { return each.empty(); })) close();
}

// An older node refuses this, and counts the gateway once.
void RelayedChannels::tell_size(SubscriptionKind kind, std::string_view name, size_t size) {
  if (is_closed_) return;
  const std::string audience = write_fields(Audience{static_cast<uint8_t>(kind), std::string(name), size});
  link().send({.subscriber = number_, .words = {kRelayedAudience, audience}}, [](const auto&) {});
}

void RelayedChannels::listen() {
  link().send({.subscriber = number_, .words = {}}, [weak = weak_from_this()](const Result<std::string_view>& answer) {
    const std::shared_ptr<RelayedChannels> self = weak.lock();
    if (self == nullptr || self->is_closed_) return;
    answer.ok() && self->deliver(*answer).ok() ? self->listen() : self->close();
  });
}

Status RelayedChannels::deliver(std::string_view messages) const {
  Parser parser({.arguments_max = 4, .bulk_bytes_max = messages.size()});
  for (size_t size = 0; !messages.empty(); messages.remove_prefix(size)) {
    if (parser.parse(messages, size) != Parsed::kRequest || parser.arguments().size() < 3) {
      return {ErrorCode::kCorruption, "a relayed message is malformed"};
    }
    // The kind, the pattern if there is one, the channel and the payload.
    const Arguments words = parser.arguments();
    const Message message{.is_sharded = words.front() == "smessage",
                          .channel = std::string(words[words.size() - 2]),
                          .payload = std::string(words.back())};
    const bool has_pattern = words.size() == 4;
    const SubscriptionKind of_name = message.is_sharded ? SubscriptionKind::kShardChannel : SubscriptionKind::kChannel;
    const auto& by_name = subscribers_[static_cast<size_t>(has_pattern ? SubscriptionKind::kPattern : of_name)];
    const auto found = by_name.find(words[1]);
    if (found == by_name.end()) continue;
    Handout handout{message};
    for (Subscriber* const each : found->second) each->receive(handout, has_pattern ? &found->first : nullptr);
  }
  return {};
}

void RelayedChannels::close() {
  if (std::exchange(is_closed_, true)) return;
  open_.by_caller.erase(caller_.get());
  for (const auto& by_name : subscribers_) {
    for (const auto& [name, subscribers] : by_name) {
      for (Subscriber* const each : subscribers) each->disconnect();
    }
  }
}

}  // namespace flux::server::resp
