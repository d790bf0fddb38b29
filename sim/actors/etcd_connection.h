// An actor's gRPC calls to the etcd door of some node, from a host of its own. The calls block.
#pragma once

#include <etcd/kv.pb.h>

#include <deque>

#include "actors/actor.h"
#include "rpc/channel.h"

namespace flux::sim {

class EtcdConnection {
 public:
  EtcdConnection(Actor& actor, Rng rng);

  // `method` is such as "KV/Put". Returns the response, or sets error(). After an outage it goes to another node.
  template <typename Response>
  std::optional<Response> call(std::string_view method, const google::protobuf::MessageLite& request) {
    open(method, request, false);
    std::optional<Response> response = next<Response>(Millis(8'000));
    close();
    return response;
  }
  // Sends the requests in one packet. Returns the response of each that has succeeded.
  std::vector<std::optional<std::string>> call_together(std::string_view method, std::vector<std::string> requests);
  // From now on, calls log in first if they have no token. The password is the name.
  void use_login(std::string user) { user_ = std::move(user); }
  // Takes the text of an error. Returns whether it is that the token has ended; the next call then logs in again.
  bool has_lost_token(std::string_view error);
  // For the next calls.
  void want_leader(bool wants) { wants_leader_ = wants; }
  const rpc::CallStatus& error() const { return error_; }
  // The host that was called last.
  size_t server() const { return server_; }

  // Begins a stream, instead of the one before.
  void open(std::string_view method, const google::protobuf::MessageLite& request, bool stays_open = true);
  void close();
  bool has_ended() const { return inbox_->has_ended && inbox_->messages.empty(); }
  // nullopt: none has come in time, or the stream has ended.
  template <typename Response>
  std::optional<Response> next(Micros patience) {
    Response response;
    const std::optional<std::string> message = next_message(patience);
    return message && response.ParseFromString(*message) ? std::optional(std::move(response)) : std::nullopt;
  }
  // Sends a further message of the stream.
  void send(const google::protobuf::MessageLite& message);
  // The client reads nothing for a while.
  void stall(Micros time);

 private:
  struct Inbox {
    std::deque<std::string> messages;
    bool has_ended = false;
    rpc::CallStatus status;
  };
  // Now and then, and after an outage, the next call goes to another node.
  void choose_door(std::string_view method);
  // Logs in if need be.
  rpc::Metadata metadata_for(std::string_view method);
  std::optional<std::string> next_message(Micros patience);

  Actor& actor_;
  Rng rng_;
  const Clock clock_;
  SimLoop loop_;
  std::optional<rpc::Channel> channel_;
  std::unique_ptr<rpc::ClientCall> call_;
  std::vector<std::unique_ptr<rpc::ClientCall>> calls_together_;
  std::shared_ptr<Inbox> inbox_ = std::make_shared<Inbox>();
  rpc::CallStatus error_;
  size_t server_ = 0;
  bool must_move_ = true;
  bool wants_leader_ = false;
  std::string user_;
  std::string token_;
};

}  // namespace flux::sim
