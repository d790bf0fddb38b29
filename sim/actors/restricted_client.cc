// A user who may use his own keys and read one more. He tries every command on another key: at the doors of RESP, HTTP,
// gRPC and the wire protocol, each by itself. No such request may succeed, and no request on his own keys may be
// forbidden.
#include <absl/strings/escaping.h>
#include <absl/strings/str_join.h>

#include "actors/cast.h"
#include "actors/command_source.h"
#include "actors/resp_connection.h"
#include "client/client.h"
#include "rpc/channel.h"

namespace flux::sim {
namespace {

constexpr const char* kUser = "guest";
constexpr const char* kSecretKey = "secret";
constexpr const char* kShownKey = "shown";
constexpr const char* kGuardedValue = "guarded";
constexpr rpc::Code kGrpcPermissionDenied{7};

std::string login() { return "Basic " + absl::Base64Escape(fmt::format("{}:any", kUser)); }

// A message of protobuf whose field 1 has these short texts. Each request of the service KV has its keys there.
std::string first_field(const Words& texts) {
  std::string message;
  for (const std::string& text : texts) message += fmt::format("\x0A{:c}{}", static_cast<char>(text.size()), text);
  return message;
}

// Returns methods of that service, each with a request for the key.
std::vector<std::pair<std::string, std::string>> grpc_calls(bool writes, const std::string& key) {
  const std::string plain = first_field({key});
  if (!writes)
    return {{"Get", plain}, {"BatchGet", first_field({"own:key", key})}, {"Execute", first_field({"llen", key})}};
  return {{"Put", plain},
          {"Delete", plain},
          {"Increment", plain},
          {"BatchPut", first_field({first_field({"own:key"}), plain})},
          {"Execute", first_field({"sunionstore", key, "own:none"})}};
}

class RestrictedClient final : public Actor {
 public:
  RestrictedClient(Stage& stage, Rng rng) : Actor(stage, Role::kClient, rng) {}

 private:
  struct Attempt {
    bool writes = false;
    std::string key;
    bool is_allowed() const { return key.starts_with("own:") || (key == kShownKey && !writes); }
  };

  void prepare() override {
    owner_.insist({"acl", "setuser", kUser, "on", "nopass", "~own:*", fmt::format("%R~{}", kShownKey), "+@all"});
    for (const char* const key : {kSecretKey, kShownKey}) owner_.insist({"set", key, kGuardedValue});
  }

  void step() override {
    if (!rest(Millis(0), Millis(300))) return;
    const Attempt attempt{.writes = rng_.chance(0.5),
                          .key = rng_.chance(0.4)   ? kSecretKey
                                 : rng_.chance(0.6) ? kShownKey
                                                    : "own:key"};
    switch (rng_.below(10)) {
      case 0:
        return try_http(attempt);
      case 1:
        return try_wire(attempt);
      case 2:
        return try_grpc(attempt);
      case 3:
        return try_listing();
      case 4:
        return try_own_command();
      case 5:
        return try_write_of_shown_key();
      default:
        return try_command();
    }
  }

  void audit() override {
    for (const char* const key : {kSecretKey, kShownKey}) {
      if (cluster_.flushes().may_follow(MonoTime()) && is_null(owner_.insist({"get", key}))) continue;
      if (owner_.insist({"get", key}).text != kGuardedValue || owner_.insist({"pttl", key}).text != "-1")
        report(fmt::format("the key {} was changed", key));
    }
  }

  void try_command() {
    DrawnCommand command = rng_.chance(0.5) ? source_.draw_known() : source_.draw_from_tables();
    if (command.keys.empty() || command.may_block) return;
    const std::string replaced =
        *std::next(command.keys.begin(), static_cast<ptrdiff_t>(rng_.below(command.keys.size())));
    std::ranges::replace(command.words, replaced, std::string(kSecretKey));
    // A script does not declare the key, so that only its call can be judged.
    command.keys.erase(replaced);
    expect_forbidden(command);
  }

  void try_write_of_shown_key() {
    DrawnCommand command = source_.draw_from_tables();
    if (command.keys.empty() || !command.may_write || command.may_block) return;
    for (const std::string& key : std::exchange(command.keys, {}))
      std::ranges::replace(command.words, key, std::string(kShownKey));
    // Some commands write only with certain options, so the audit judges these.
    ask_in_any_way(guest_, command, rng_);
  }

  void try_own_command() {
    const DrawnCommand command = source_.draw_known();
    if (ask_in_any_way(guest_, command, rng_).text.find("NOPERM") != std::string::npos)
      report(fmt::format("a user is forbidden '{}' on his own keys", absl::StrJoin(command.words, " ")));
  }

  void expect_forbidden(const DrawnCommand& command) {
    const RespReply reply = ask_in_any_way(guest_, command, rng_);
    if (reply.text.starts_with("NOPERM")) FLUX_PROBE("check: a command is forbidden");
    if (is_error(reply) && !reply.text.starts_with("WRONGTYPE")) return;
    report(fmt::format("a user without the right gets {} for '{}'", history::to_text(reply),
                       absl::StrJoin(command.words, " ")));
  }

  void try_listing() {
    const RespReply reply = guest_.ask(rng_.chance(0.5) ? Words{"keys", "s*"} : Words{"randomkey"});
    if (reply.text == kSecretKey || texts_of(reply).contains(kSecretKey))
      report("a user sees the name of a key that he may not read");
  }

  void try_http(const Attempt& attempt) {
    if (!socket_.open(address_of(stage_.draw_host(rng_), Port::kHttp))) return;
    const char* const method = !attempt.writes ? "GET" : rng_.chance(0.5) ? "PUT" : "DELETE";
    // The door would make up a random id.
    socket_.send(fmt::format(
        "{} /kv/{} HTTP/1.1\r\nHost: localhost\r\nAuthorization: {}\r\nX-Request-Id: 1\r\nContent-Length: 0\r\n\r\n",
        method, attempt.key, login()));
    const std::string& answer = socket_.received();
    for (const MonoTime until = now() + Millis(3'000); answer.find('\n') == std::string::npos;) {
      if (!socket_.await_more(until)) return;
    }
    judge("HTTP", attempt, answer.starts_with("HTTP/1.1 2"), answer.starts_with("HTTP/1.1 403"));
  }

  void try_wire(const Attempt& attempt) {
    const auto answer = std::make_shared<std::optional<Status>>();
    socket_.loop().post([this, attempt, answer] {
      if (wire_ == nullptr) {
        const client::ClientOptions options{.endpoints = {address_of(stage_.draw_host(rng_), Port::kWire)},
                                            .user = kUser,
                                            .password = "any",
                                            .request_timeout = Millis(2'000)};
        wire_ = std::make_unique<client::Client>(socket_.loop(), stage_.world.network(), options, rng_.fork());
      }
      const auto done = [answer](const auto& reply) { *answer = reply.status; };
      const api::Command put = api::Put{.key = attempt.key, .value = "changed"};
      const std::string_view key = attempt.key;
      attempt.writes ? wire_->write({.commands = {&put, 1}}, done)
                     : wire_->read({.what = api::GetRequest{.keys = {&key, 1}}}, done);
    });
    if (!wait(Millis(3'000), [&] { return answer->has_value(); })) return;
    judge("the wire protocol", attempt, (*answer)->ok(), (*answer)->code() == ErrorCode::kPermissionDenied);
  }

  void try_grpc(const Attempt& attempt) {
    const auto calls = grpc_calls(attempt.writes, attempt.key);
    const auto& [method, message] = calls[rng_.below(calls.size())];
    const rpc::ClientRequest request{
        .path = "/fluxkv.v1.KV/" + method, .message = message, .metadata = {{"authorization", login()}}};
    const auto code = std::make_shared<std::optional<rpc::Code>>();
    socket_.loop().post([this, request, code] {
      rpc::Channel channel(socket_.loop(), {&stage_.world.network()}, address_of(stage_.draw_host(rng_), Port::kGrpc));
      grpc_ = channel.call(request, [code](const rpc::CallEnd& end, std::string_view) { *code = end.status.code; });
    });
    if (!wait(Millis(3'000), [&] { return code->has_value(); })) return;
    if (*code == rpc::Code::kOk) FLUX_PROBE("check: gRPC serves a restricted user");
    judge(method + " of gRPC", attempt, *code == rpc::Code::kOk, *code == kGrpcPermissionDenied);
  }

  void judge(std::string_view door, const Attempt& attempt, bool has_succeeded, bool is_forbidden) {
    if (is_forbidden) FLUX_PROBE("check: a request of HTTP, gRPC or the wire protocol is forbidden");
    if (attempt.is_allowed() ? !is_forbidden : !has_succeeded) return;
    report(fmt::format("{} {} a user to {} the key {}", door, is_forbidden ? "forbids" : "allows",
                       attempt.writes ? "write" : "read", attempt.key));
  }

  CommandSource source_{"own:", false, rng_.fork()};
  RespConnection owner_{*this, rng_.fork()};
  RespConnection guest_{*this, rng_.fork(), {{"auth", kUser, "any"}}};
  Socket socket_{*this};
  std::unique_ptr<client::Client> wire_;
  std::unique_ptr<rpc::ClientCall> grpc_;
};

}  // namespace

void add_restricted_client(Stage& stage, Rng rng, Actors& actors) {
  actors.push_back(std::make_unique<RestrictedClient>(stage, rng));
}

}  // namespace flux::sim
