// The requests that a gateway relays to one node (server/relay.h).
#include <algorithm>
#include <utility>

#include "client/client.h"

namespace flux::client {
namespace {

constexpr Micros kFullLinkPause = Millis(5);

Result<std::string_view> decode_relayed(std::string_view body) {
  FLUX_TRY(const net::RelayAnswer answer, read_fields<net::RelayAnswer>(body, "the answer to a relayed request"));
  if (answer.code == 0) return answer.text;
  const bool is_known = answer.code <= static_cast<uint8_t>(kLastErrorCode);
  return Status(is_known ? static_cast<ErrorCode>(answer.code) : ErrorCode::kUnsupported, std::string(answer.text));
}

}  // namespace

void Client::relay(std::string request, IdentityPtr login, RelayDone done, std::shared_ptr<bool> has_stray) {
  Relayed relayed{.request = std::move(request),
                  .login = std::move(login),
                  .done = std::move(done),
                  .has_stray = std::move(has_stray),
                  .place = ++relayed_count_};
  if (open_bytes_ + relayed.request.size() > options_.request_bytes_max)
    return fail_relayed(std::move(relayed), {ErrorCode::kOverloaded, "too many requests are open"});
  queue_relayed(std::move(relayed));
}

void Client::queue_relayed(Relayed relayed) {
  open_bytes_ += relayed.request.size();
  const auto later = std::ranges::upper_bound(to_relay_, relayed.place, {}, &Relayed::place);
  to_relay_.insert(later, std::move(relayed));
  if (to_relay_.size() == 1) send_relayed();
}

void Client::fail_relayed(Relayed relayed, Status why) {
  if (relayed.has_stray != nullptr && why.code() == ErrorCode::kOutcomeUnknown) *relayed.has_stray = true;
  loop_.post([alive = alive_, done = std::move(relayed.done), why = std::move(why)]() mutable {
    if (*alive) done(why);
  });
}

Client::Relayed Client::take_relayed() {
  Relayed first = std::move(to_relay_.front());
  to_relay_.pop_front();
  open_bytes_ -= first.request.size();
  return first;
}

// A node that was removed while it was away does not know that. It takes messages, and no other node listens to it.
bool Client::is_removed(const net::PeerLink& link) const {
  const ctrl::Node* const node = config_->node(link.peer_node());
  return node != nullptr && node->state == ctrl::NodeState::kRemoved;
}

const std::string* Client::choose_relay_node() {
  const auto serves = [&](const auto& node) {
    return is_ready(node.first, *node.second) && node.second->peer_versions().max >= kVersion2 &&
           !is_removed(*node.second);
  };
  if (const auto last = nodes_.find(relay_node_); last != nodes_.end() && serves(*last)) return &relay_node_;
  const auto first = std::ranges::find_if(nodes_, serves);
  return first == nodes_.end() ? nullptr : &(relay_node_ = first->first);
}

// A subscriber that stayed would listen at the next node, which lacks its channels or has the same messages.
void Client::leave_relay_node() {
  for (auto& [place, relayed] : std::exchange(relayed_, {}))
    fail_relayed(std::move(relayed),
                 {ErrorCode::kOutcomeUnknown, "the node belongs to an earlier timeline, or was removed"});
}

void Client::send_relayed() {
  while (!to_relay_.empty()) {
    if (const std::shared_ptr<bool>& has_stray = to_relay_.front().has_stray; has_stray != nullptr && *has_stray) {
      fail_relayed(take_relayed(), {ErrorCode::kUnavailable, "an earlier message was lost with its node"});
      continue;
    }
    const std::string* const node = choose_relay_node();
    if (node == nullptr) {
      fail_relayed(take_relayed(), {ErrorCode::kUnavailable, "no node with cluster version 2 can be reached"});
      continue;
    }
    if (nodes_.at(*node)->congested()) {
      loop_.call_after(kFullLinkPause, [this, alive = alive_] {
        if (*alive) send_relayed();
      });
      return;
    }
    const std::optional<uint64_t> number = number_of(*to_relay_.front().login, *node);
    if (!number) {
      return log_in(to_relay_.front().login, *node, [this](const Result<net::LoginAnswer>& answer) {
        if (!answer.ok()) fail_relayed(take_relayed(), answer.status());
        send_relayed();
      });
    }
    Relayed next = take_relayed();
    std::string body;
    Encoder(body).varint(*number);
    body += next.request;
    const uint64_t place = next.place;
    relayed_.emplace(place, std::move(next));
    call(*node, net::WireMessage::kRelayAs, {}, body,
         [this, alive = alive_, at = *node, number = *number, place](Result<std::string_view> bytes) {
           if (!*alive || !relayed_.contains(place)) return;
           Relayed relayed = std::move(relayed_.extract(place).mapped());
           const Result<net::WireAnswer> answer = bytes.ok() ? net::decode_wire_answer(*bytes) : bytes.status();
           if (!answer.ok()) return fail_relayed(std::move(relayed), answer.status());
           if (answer->config > looked_at_) ask_map(at);
           const Result<std::string_view> result = decode_relayed(answer->body);
           // The user was changed since the login, or the node has forgotten it.
           const bool is_forgotten =
               result.status().code() == ErrorCode::kUnauthenticated && !relayed.login->is_anonymous();
           if (!is_forgotten || std::exchange(relayed.is_repeated, true)) return relayed.done(result);
           if (Identity::AtNode& login = relayed.login->nodes_[at]; login.number == number) login.connection = 0;
           queue_relayed(std::move(relayed));
         });
  }
}

}  // namespace flux::client
