// The table of the door's methods.
#pragma once

#include <google/protobuf/message.h>

#include <span>

#include "server/etcd/call.h"

namespace flux::server::etcd {

using Methods = std::vector<Method>;

template <typename Request, typename Response>
Method method(std::string_view path, std::string_view route, const Policy& policy, void (*handle)(const CallPtr&),
              bool answers_stream = false) {
  return {path,   route,   policy,        &Request::default_instance(), &Response::default_instance(),
          handle, nullptr, answers_stream};
}
template <typename Request, typename Response>
Method method(std::string_view path, std::string_view route, const Policy& policy, Receive receive) {
  return {path, route, policy, &Request::default_instance(), &Response::default_instance(), nullptr, receive, true};
}

inline Method reading(Freshness freshness, Method method) { return method.freshness = freshness, method; }

// Passes the messages of a client to a handler with on_message() and on_end(), as long as that lives.
template <typename Handler>
class WeakReceiver final : public rpc::Receiver {
 public:
  explicit WeakReceiver(const std::shared_ptr<Handler>& handler) : handler_(handler) {}
  void on_message(std::string_view message) override {
    if (const auto handler = handler_.lock()) handler->on_message(message);
  }
  void on_end() override {
    if (const auto handler = handler_.lock()) handler->on_end();
  }

 private:
  const std::weak_ptr<Handler> handler_;
};

Methods auth_methods();
Methods kv_methods();
Methods lease_methods();
Methods lock_methods();
Methods maintenance_methods();
Methods member_methods();
Methods watch_methods();

std::span<const Method> all_methods();
// REQUIRES: there is such a method.
const Method& method_at(std::string_view path);

// Lets the metrics count the call of a client.
void count_call(const Context& context, Exchange& exchange, const Method& method);

}  // namespace flux::server::etcd
