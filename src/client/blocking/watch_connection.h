// The changes of a keyspace from one node, as plain calls: GET /watch (docs/protocols/http.md).
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "client/blocking/http_client.h"

namespace flux::client {

// The parameters of GET /watch. Those that are empty are left out.
struct WatchRequest {
  std::string keyspace = "default";
  std::string prefix = {};
  std::string from = {};
  std::string until = {};
  bool snapshot = false;
  std::optional<uint64_t> timeline = {};  // of the event whose id is `from`
};

// One server-sent event.
struct WatchEvent {
  std::string_view name;
  std::string_view id;  // a later request can go on after it, with `from`; empty: not after this event
  std::string_view data;
  std::optional<uint64_t> timeline = {};  // of `id`, if the node tells it
};

// For one thread.
class WatchConnection {
 public:
  // Connects and sends the request.
  static Result<std::unique_ptr<WatchConnection>> open(env::Network& network, const env::Address& node,
                                                       const Login& login, const WatchRequest& request);

  // Waits for the next events, and returns all that have come together. They are valid until the next call.
  // kInvalidArgument: the node has refused the request, and others would refuse it, too.
  Result<std::vector<WatchEvent>> next();
  // Ends this and every later next() with kCancelled. Any thread.
  void interrupt() { socket_->interrupt(); }

 private:
  explicit WatchConnection(std::unique_ptr<Socket> socket) : socket_(std::move(socket)) {}
  Status read_more();
  Status read_head();
  Status refusal(bool is_final);

  const std::unique_ptr<Socket> socket_;
  bool has_head_ = false;  // the node has accepted the request
  std::string received_;
  size_t taken_ = 0;     // the bytes of the events that next() has returned
  size_t searched_ = 0;  // there is no end of an event before this
};

}  // namespace flux::client
