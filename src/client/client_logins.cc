// The logins of a client: its own one, and those of the users on whose behalf it sends requests.
#include <utility>

#include "api/users.h"
#include "base/log.h"
#include "client/client.h"

namespace flux::client {
namespace {

// Between two logins of the client itself that are refused.
constexpr Micros kLoginPause = Millis(1'000);

Result<net::LoginAnswer> decode_login(const Result<std::string_view>& answer) {
  if (!answer.ok()) return Status(ErrorCode::kUnavailable, "the node was lost before it answered the login");
  FLUX_TRY(const net::WireAnswer words, net::decode_wire_answer(*answer));
  FLUX_TRY(net::LoginAnswer login, read_fields<net::LoginAnswer>(words.body, "the answer to a login"));
  if (login.code == 0) return login;
  const bool is_known = login.code <= static_cast<uint8_t>(kLastErrorCode);
  return Status(is_known ? static_cast<ErrorCode>(login.code) : ErrorCode::kUnsupported, login.message);
}

}  // namespace

void Client::log_in(const std::string& node) {
  logged_in_.erase(node);
  const std::string_view user = options_.user.empty() ? api::kDefaultUser : std::string_view(options_.user);
  call(node, net::WireMessage::kLogin, {}, write_fields(net::LoginRequest{.user = user, .secret = options_.password}),
       [this, alive = alive_, node](const Result<std::string_view>& answer) {
         if (!*alive || !answer.ok()) return;  // the next connection logs in again
         refusal_ = decode_login(answer).status();
         if (refusal_.ok()) {
           logged_in_.insert(node);
           return connected(node);
         }
         // The password may be wrong for a moment only, while it is being changed.
         log::warn("{}: the login was refused: {}", node, refusal_.message());
         loop_.call_after(kLoginPause, [this, alive, node] {
           if (!*alive) return;
           const auto found = nodes_.find(node);
           if (found != nodes_.end() && found->second->up() && !logged_in_.contains(node)) log_in(node);
         });
       });
}

std::optional<uint64_t> Client::number_of(const Identity& login, const std::string& node) const {
  if (login.is_anonymous()) return 0;
  const auto found = login.nodes_.find(node);
  if (found == login.nodes_.end() || found->second.connection != connections_.at(node)) return std::nullopt;
  return found->second.number;
}

void Client::log_in(const IdentityPtr& login, const std::string& node, LoginDone done) {
  Identity::AtNode& at = login->nodes_[node];
  at.connection = 0;
  at.tried = connections_.at(node);
  at.waiting.push_back(std::move(done));
  if (at.waiting.size() > 1) return;
  call(node, net::WireMessage::kLogin, write_fields(net::WireContext{.client = login->address_}),
       write_fields(net::LoginRequest{.user = login->user_, .secret = login->secret_}),
       [alive = alive_, login, &at, connection = connections_.at(node)](const Result<std::string_view>& answer) {
         std::vector<LoginDone> waiting = std::exchange(at.waiting, {});
         if (!*alive) return;
         const Result<net::LoginAnswer> result = decode_login(answer);
         if (result.ok()) at.connection = connection, at.number = result->number;
         for (LoginDone& each : waiting) each(result);
       });
}

bool Client::log_in_everywhere(const IdentityPtr& login) {
  bool has_begun = false;
  for (const auto& [node, link] : nodes_) {
    if (!is_ready(node, *link) || login->nodes_[node].tried == connections_.at(node)) continue;
    log_in(login, node, [](const Result<net::LoginAnswer>&) {});
    has_begun = true;
  }
  return has_begun;
}

void Client::identify(const IdentityPtr& login, LoginDone done) {
  // The leader of the controller has the newest users.
  const std::string* const node = choose(kControlGroup);
  if (node == nullptr) return done(Status(ErrorCode::kUnavailable, "no node of the cluster can be reached"));
  const std::optional<uint64_t> number = number_of(*login, *node);
  if (!number) return log_in(login, *node, std::move(done));
  std::string body;
  Encoder(body).varint(*number);
  call(*node, net::WireMessage::kRules, {}, body,
       [this, alive = alive_, login, at = *node,
        done = std::move(done)](const Result<std::string_view>& answer) mutable {
         if (!*alive) return;
         const Result<net::WireAnswer> words = answer.ok() ? net::decode_wire_answer(*answer) : answer.status();
         if (words.ok() && words->config > looked_at_) ask_map(at);
         controller_ = words.ok() ? words->leader : kNobody;
         const Result<net::LoginAnswer> result = decode_login(answer);
         const bool is_forgotten = result.status().code() == ErrorCode::kUnauthenticated && !login->is_anonymous();
         is_forgotten ? log_in(login, at, std::move(done)) : done(result);
       });
}

}  // namespace flux::client
