// The etcd door: etcd's API v3 for one store, over gRPC and as JSON on one port (docs/protocols/etcd.md).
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
  static Result<std::unique_ptr<Door>> open(env::Network& network, const std::vector<LoopServices>& services,
                                            DoorOptions options);
  virtual ~Door() = default;
  // Serves /health, /metrics and the other pages at a further address, without the API. Call it before the loops run.
  virtual Status serve_pages(env::Network& network, const env::Address& address) = 0;

  virtual env::Address local() const = 0;
  // Slightly delayed. Any thread.
  virtual api::StoreClients clients() const = 0;
  // Ends the watches, and tells clients to call another node. `done` runs on one of the loops when the other calls of
  // gRPC have ended. Call it once, on any thread.
  virtual void drain(env::Task done) = 0;
};

}  // namespace flux::server::etcd
