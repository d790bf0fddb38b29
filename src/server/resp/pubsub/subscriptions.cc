#include "server/resp/pubsub/subscriptions.h"

#include <fmt/core.h>

#include <utility>

#include "base/glob.h"

namespace flux::server::resp {
namespace {

// The size of the names of one connection, and what each subscription costs besides its name.
constexpr size_t kNameBytesMax = 32_MiB;
constexpr size_t kSubscriptionOverhead = 256;

}  // namespace

size_t SubscriberConnection::unread_bytes_max() const { return kUnreadBytesMax; }

Subscriptions::Subscriptions(SubscriberConnection& connection, env::Loop& loop, PubSub& pubsub, size_t loop_number,
                             ByteBudget* waiting_bytes, MessageGate* gate)
    : connection_(connection),
      loop_(loop),
      pubsub_(pubsub),
      loop_number_(loop_number),
      gate_(gate),
      waiting_bytes_(waiting_bytes),
      names_share_(waiting_bytes) {}

// --- Subscriptions ---------------------------------------------------------------------------------------------------

Status Subscriptions::add(SubscriptionKind kind, std::string_view name) {
  std::set<std::string, std::less<>>& names = names_[static_cast<size_t>(kind)];
  if (names.contains(name)) return {};
  const size_t size_max = kind == SubscriptionKind::kPattern ? kPatternBytesMax : kChannelBytesMax;
  if (name.size() > size_max) {
    return Status(ErrorCode::kTooLarge,
                  fmt::format("a {} has more than {} bytes", kind == SubscriptionKind::kPattern ? "pattern" : "channel",
                              size_max));
  }
  const size_t bytes = name.size() + kSubscriptionOverhead;
  const size_t bytes_max = names_share_.is_budget_exceeded() ? ByteShare::kSmallBytes : kNameBytesMax;
  if (name_bytes_ + bytes > bytes_max) {
    return Status(ErrorCode::kTooLarge, "the names of the subscriptions take too much memory");
  }
  name_bytes_ += bytes;
  names_share_.set(name_bytes_);
  pubsub_.add(loop_number_, *this, kind, *names.emplace(name).first);
  return {};
}

void Subscriptions::relay(RelayedChannels::Open& open, const CallerPtr& caller, SubscriptionKind kind, Arguments names,
                          absl::AnyInvocable<void(const Status&)> done) {
  const std::shared_ptr<RelayedChannels> present = RelayedChannels::of(open, caller);
  for (const std::shared_ptr<RelayedChannels>& each : relayed_) {
    if (each == present) continue;
    for (const std::string_view name : names) each->remove(*this, kind, name);
  }
  std::erase_if(relayed_, [&](const auto& each) { return each == present || each->is_closed(); });
  relayed_.push_back(present);
  present->add(*this, kind, names, std::move(done));
}

void Subscriptions::remove(SubscriptionKind kind, std::string_view name) {
  std::set<std::string, std::less<>>& names = names_[static_cast<size_t>(kind)];
  const auto found = names.find(name);
  if (found == names.end()) return;
  if (!further_clients_.empty()) set_clients(kind, name, 1);
  pubsub_.remove(loop_number_, *this, kind, *found);
  for (const std::shared_ptr<RelayedChannels>& each : relayed_) each->remove(*this, kind, *found);
  name_bytes_ -= found->size() + kSubscriptionOverhead;
  names_share_.set(name_bytes_);
  names.erase(found);
  if (!any()) relayed_.clear();
}

void Subscriptions::set_clients(SubscriptionKind kind, std::string_view name, uint32_t clients) {
  if (clients == 0 || !names(kind).contains(name)) return;
  const auto entry = further_clients_.try_emplace({kind, std::string(name)}).first;
  const uint32_t before = std::exchange(entry->second, clients - 1);
  pubsub_.add_further(kind, entry->first.second, int64_t{entry->second} - int64_t{before});
  if (clients == 1) further_clients_.erase(entry);
}

void Subscriptions::clear() {
  release_all();
  for (const SubscriptionKind kind : kSubscriptionKinds) {
    while (count(kind) != 0) remove(kind, std::string(*names(kind).begin()));
  }
  on_drained();
}

// --- Messages --------------------------------------------------------------------------------------------------------

void Subscriptions::receive(Handout& handout, const std::string* pattern) {
  const Message& message = handout.message;
  if (connection_.is_closing()) return;
  if (!is_allowed()) return connection_.disconnect("its user has lost the right to a channel");
  if (!has_room(handout)) return connection_.disconnect("it does not read its messages fast enough");
  const bool is_held = gate_ != nullptr && gate_->holds_messages();
  const bool is_shared = !is_held && message.payload.size() >= SharedPayload::kBytesMin;
  if (is_shared && handout.payload == nullptr)
    handout.payload = std::make_shared<const SharedPayload>(message.payload, waiting_bytes_);
  const auto write = [&](Reply& reply) {
    reply.push(pattern != nullptr ? 4 : 3);
    reply.bulk(pattern != nullptr ? "pmessage" : message.is_sharded ? "smessage" : "message");
    if (pattern != nullptr) reply.bulk(*pattern);
    reply.bulk(message.channel);
    if (!is_shared) reply.bulk(message.payload);
  };
  if (!is_held) {
    release_all();
    if (!connection_.push(confirmation_, write, is_shared ? handout.payload : nullptr)) handout.is_copied = true;
    return;
  }
  handout.is_copied = true;
  Reply later(held_, gate_->protocol());
  write(later);
  if (awaited_bytes_ == 0) release();
}

void Subscriptions::release() {
  const std::string_view due = std::string_view(held_).substr(0, awaited_bytes_);
  if (!due.empty() && !connection_.is_closing())
    connection_.push(confirmation_, [&](Reply& reply) { reply.encoded(due); }, nullptr);
  held_ = held_.substr(awaited_bytes_);
  awaited_bytes_ = held_.size();
  if (!held_.empty()) gate_->await_invalidations();
}

void Subscriptions::release_all() {
  if (held_.empty()) return;
  awaited_bytes_ = held_.size();
  release();
}

bool Subscriptions::is_allowed() {
  const access::AccountPtr& account = connection_.account();
  if (account == nullptr) return false;
  if (account == checked_ || account->user.may_everything()) return true;
  for (const SubscriptionKind kind : kSubscriptionKinds) {
    const std::vector<std::string_view> channels(names(kind).begin(), names(kind).end());
    if (channels.empty()) continue;
    const acl::Use use{.command = acl::find_command(subscribe_command(kind)),
                       .channels = channels,
                       .are_patterns = kind == SubscriptionKind::kPattern};
    if (!account->user.may(use)) return false;
  }
  checked_ = account;
  return true;
}

bool Subscriptions::has_room(const Handout& handout) {
  const size_t earlier = connection_.unread_bytes() + held_.size();
  const size_t unread = earlier + handout.message.payload.size();
  if (unread > connection_.unread_bytes_max()) return false;
  // A payload that another subscriber holds already takes no further memory.
  const size_t needed = handout.payload != nullptr && !handout.is_copied ? earlier : unread;
  if (needed > ByteShare::kSmallBytes && names_share_.is_budget_exceeded()) return false;
  if (unread <= kUnreadBytesForLong) {
    on_drained();
  } else if (unread_timer_ == env::TimerId()) {
    unread_timer_ = loop_.call_after(kUnreadTimeMax, [this] {
      unread_timer_ = {};
      if (connection_.unread_bytes() > kUnreadBytesForLong)
        connection_.disconnect("it has had much to read for too long");
    });
  }
  return true;
}

void Subscriptions::disconnect() { connection_.disconnect("messages for it are lost"); }

}  // namespace flux::server::resp
