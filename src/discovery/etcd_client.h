// A client of etcd that makes one call at a time: a new call cancels the one before. After a failure, the next call
// goes to the next endpoint and logs in again, which also replaces an expired token.
//
// Belongs to one loop. No callback runs inside call() or stream(), or after the client is destroyed.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "rpc/channel.h"

namespace flux::discovery {

struct EtcdConfig {
  std::vector<env::Address> endpoints;  // not empty
  std::string user = {};                // empty: no login
  std::string password = {};
};

class EtcdClient {
 public:
  // Callers wait this long after a failure.
  static constexpr Micros kRetryDelay = Millis(500);

  // `on_failure` runs instead of the callback of a call that fails, and when a stream ends.
  using OnFailure = std::function<void(const std::string& why)>;
  EtcdClient(env::Loop& loop, rpc::Transport transport, EtcdConfig config, OnFailure on_failure);

  // Calls a method, such as "KV/Put", and waits up to two seconds for its answer.
  template <typename Response>
  void call(std::string_view method, const auto& request, std::function<void(const Response&)> on_response) {
    start({.path = path_of(method), .message = request.SerializeAsString()}, parsing(std::move(on_response)));
  }
  // Calls a method that answers with an endless stream.
  template <typename Response>
  void stream(std::string_view method, const auto& request, std::function<void(const Response&)> on_response) {
    start({.path = path_of(method), .message = request.SerializeAsString(), .stays_open = true},
          parsing(std::move(on_response)));
  }
  // For callbacks that find an error in an answer: ends the call, and runs `on_failure` at once.
  void fail(std::string_view why);
  void cancel() { call_.reset(); }

 private:
  using OnMessage = std::function<void(std::string_view)>;

  static std::string path_of(std::string_view method) { return "/etcdserverpb." + std::string(method); }
  template <typename Response>
  OnMessage parsing(std::function<void(const Response&)> on_response) {
    return [this, on_response](std::string_view message) {
      Response response;
      if (!response.ParseFromArray(message.data(), static_cast<int>(message.size()))) return fail("malformed answer");
      on_response(response);
    };
  }
  // Logs in if that is needed, then sends.
  void start(rpc::ClientRequest request, OnMessage on_message);
  void send(rpc::ClientRequest request, OnMessage on_message);
  void use_next_endpoint();

  env::Loop& loop_;
  const rpc::Transport transport_;
  const EtcdConfig config_;
  const OnFailure on_failure_;
  size_t next_endpoint_ = 0;
  std::optional<rpc::Channel> channel_;
  std::optional<std::string> token_;  // nullopt: not logged in; empty: etcd wants no login
  std::unique_ptr<rpc::ClientCall> call_;
};

}  // namespace flux::discovery
