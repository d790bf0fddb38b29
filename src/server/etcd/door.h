// The etcd door: etcd's API v3 for one store, over gRPC and as JSON on the same ports (docs/protocols/etcd.md).
#pragma once

#include <memory>
#include <vector>

#include "api/survey.h"
#include "server/etcd/options.h"
#include "server/loop_services.h"

namespace flux::server::etcd {

// Destroy it after the loops have stopped.
class Door {
 public:
  static std::unique_ptr<Door> open(const std::vector<LoopServices>& services, DoorOptions options);
  virtual ~Door() = default;
  // Serves the API at one more address, and returns that with its port. Call these two before the loops run.
  virtual Result<env::Address> serve(env::Network& network, const env::Address& address, bool has_tls) = 0;
  // Serves /health, /metrics and the other pages, without the API.
  virtual Status serve_pages(env::Network& network, const env::Address& address) = 0;

  // Slightly delayed. Any thread.
  virtual api::StoreClients clients() const = 0;
  // Ends the watches, and tells clients to call another node. `done` runs on one of the loops when the other calls of
  // gRPC have ended. Call it once, on any thread.
  virtual void drain(env::Task done) = 0;
};

}  // namespace flux::server::etcd
