// A gRPC server on the event loops of a node. docs/design/0014-grpc.md says why it does not use the gRPC library.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "rpc/options.h"

namespace flux::rpc {

struct ServerStats {
  uint64_t connections = 0;  // open now
  uint64_t calls = 0;
  uint64_t errors = 0;  // calls that did not end with success
};

class Server {
 public:
  // The handlers of the calls that come on one loop.
  struct PerLoop {
    env::Loop* loop;
    Methods methods;
    // Makes the guard of a connection whose client has this address. Null: all calls may run.
    std::function<std::unique_ptr<Guard>(std::string address)> make_guard = nullptr;
  };
  static Result<std::unique_ptr<Server>> open(env::Network& network, std::vector<PerLoop> loops, ServerOptions options);
  virtual ~Server() = default;
  virtual env::Address local() const = 0;
  // Accepts no more connections, and tells clients to send new calls elsewhere. Calls under way go on. `done` runs on
  // one of the loops when all connections have ended. Call it once, on any thread.
  virtual void drain(env::Task done) = 0;
  // Sums over all loops, slightly delayed. Any thread.
  virtual ServerStats stats() const = 0;
  // Replaces the option. Any thread.
  virtual void set_connections_max(size_t count) = 0;
};

}  // namespace flux::rpc
