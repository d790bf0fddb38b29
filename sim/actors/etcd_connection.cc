#include "actors/etcd_connection.h"

#include <etcd/services.pb.h>

#include "actors/socket.h"

namespace flux::sim {

EtcdConnection::EtcdConnection(Actor& actor, Rng rng)
    : actor_(actor),
      rng_(rng),
      loop_(actor.stage().world, kFirstActorHost + actor.stage().hosts_of_clients++, clock_) {}

rpc::Metadata EtcdConnection::metadata_for(std::string_view method) {
  constexpr std::string_view kLogin = "Auth/Authenticate";
  if (!user_.empty() && token_.empty() && method != kLogin) {
    etcdpb::AuthenticateRequest login;
    login.set_name(user_), login.set_password(user_);
    const auto response = call<etcdpb::AuthenticateResponse>(kLogin, login);
    if (response) token_ = response->token();
    if (!response && error_.code == rpc::Code::kInvalidArgument)
      actor_.report("etcd: a login fails: " + error_.message);
  }
  rpc::Metadata metadata;
  if (!token_.empty()) metadata.emplace_back("token", token_);
  if (wants_leader_) metadata.emplace_back("hasleader", "true");
  return metadata;
}

bool EtcdConnection::has_lost_token(std::string_view error) {
  const bool has = !user_.empty() && (error.ends_with("invalid auth token") || error.ends_with("user name is empty"));
  if (has) token_.clear();
  return has;
}

void EtcdConnection::choose_door(std::string_view method) {
  std::optional<env::Address> door;
  if (std::exchange(must_move_, false) || rng_.chance(0.02)) {
    server_ = actor_.stage().draw_host(rng_);
    door = address_of(server_, Port::kEtcd);
  }
  loop_.world().say("host {} calls {}", loop_.host(), method);
  loop_.post([this, door] {
    call_.reset();
    if (door) channel_.emplace(loop_, rpc::Transport{&loop_.world().network()}, *door);
  });
}

std::vector<std::optional<std::string>> EtcdConnection::call_together(std::string_view method,
                                                                      std::vector<std::string> requests) {
  struct Answers {
    std::vector<std::optional<std::string>> responses;
    size_t ended = 0;
  };
  const auto answers = std::make_shared<Answers>();
  answers->responses.resize(requests.size());
  const rpc::Metadata metadata = metadata_for(method);
  choose_door(method);
  loop_.post([this, answers, metadata, path = "/etcdserverpb." + std::string(method), requests = std::move(requests)] {
    for (size_t i = 0; i < requests.size(); ++i) {
      const auto take = [answers, i](const rpc::CallEnd& end, std::string_view message) {
        ++answers->ended;
        if (end.ok()) answers->responses[i] = message;
      };
      calls_together_.push_back(channel_->call({.path = path, .message = requests[i], .metadata = metadata}, take));
    }
  });
  actor_.wait(Millis(8'000), [&] { return answers->ended == answers->responses.size(); });
  loop_.post([this] { calls_together_.clear(); });
  must_move_ = !answers->responses.front();
  return answers->responses;
}

void EtcdConnection::open(std::string_view method, const google::protobuf::MessageLite& request, bool stays_open) {
  const rpc::Metadata metadata = metadata_for(method);
  inbox_ = std::make_shared<Inbox>();
  choose_door(method);
  loop_.post([this, inbox = inbox_,
              sent = rpc::ClientRequest{.path = "/etcdserverpb." + std::string(method),
                                        .message = request.SerializeAsString(),
                                        .metadata = metadata,
                                        .stays_open = stays_open}] {
    call_ = channel_->stream(
        sent, [inbox](std::string_view message) { inbox->messages.emplace_back(message); },
        [inbox](const rpc::CallEnd& end) { inbox->has_ended = true, inbox->status = end.status; });
  });
}

void EtcdConnection::close() {
  // The last message of a call comes before its end.
  if (!inbox_->has_ended) actor_.wait(Millis(20), [this] { return inbox_->has_ended; });
  loop_.post([this] { call_.reset(); });
}

void EtcdConnection::send(const google::protobuf::MessageLite& message) {
  loop_.post([this, bytes = message.SerializeAsString()] {
    if (call_ != nullptr) call_->send(bytes);
  });
}

void EtcdConnection::stall(Micros time) {
  loop_.post([this] { call_->pause(); });
  actor_.sleep(time);
  loop_.post([this] { call_->resume(); });
}

std::optional<std::string> EtcdConnection::next_message(Micros patience) {
  actor_.wait(patience, [this] { return !inbox_->messages.empty() || inbox_->has_ended; });
  if (inbox_->messages.empty()) {
    error_ = inbox_->has_ended ? inbox_->status : rpc::CallStatus{rpc::Code::kUnavailable, "no answer"};
    has_lost_token(error_.message);
    must_move_ = error_.code == rpc::Code::kUnavailable;
    loop_.world().say("host {} gets '{}'", loop_.host(), error_.message);
    return std::nullopt;
  }
  std::string message = std::move(inbox_->messages.front());
  inbox_->messages.pop_front();
  return message;
}

}  // namespace flux::sim
