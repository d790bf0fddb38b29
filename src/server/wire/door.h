// The door for FluxKV's own clients: listens on the loops of all workers (docs/protocols/wire.md).
#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "api/cluster_map.h"
#include "base/byte_budget.h"
#include "env/net.h"
#include "net/handshake.h"
#include "server/access/subnet.h"
#include "server/loop_services.h"
#include "server/wire/catalog_writes.h"

namespace flux::server::wire {

struct DoorOptions {
  env::Address listen;
  size_t connections_max = 10'000;
  // As for the other doors.
  ByteBudget* waiting_bytes = nullptr;
  // The identity of this node, sent to clients: cluster, node and name.
  net::Hello self;
  // Clients at these addresses are believed when they say where a login comes from.
  std::vector<access::Subnet> gateways = {};
  ScriptControl scripts = {};
  // For a connection on this loop. May be null.
  std::function<std::unique_ptr<RelayHost>(env::Loop&)> make_relay_host = {};
};

struct DoorStats {
  uint64_t connections = 0;  // open now
  uint64_t requests = 0;
  uint64_t errors = 0;  // requests that got an error as answer
  uint64_t writes_begun = 0;
  uint64_t writes_ended = 0;
};

class Door {
 public:
  // `map` must outlive the door.
  static Result<std::unique_ptr<Door>> open(env::Network& network, const std::vector<LoopServices>& services,
                                            const api::ClusterMap& map, DoorOptions options);
  virtual ~Door() = default;
  virtual env::Address local() const = 0;
  // Accepts no more connections. Open ones go on.
  virtual void stop_accepting() = 0;
  // Sums over all loops, slightly delayed. Any thread.
  virtual DoorStats stats() const = 0;
  // Replaces the option. Any thread.
  virtual void set_connections_max(size_t count) = 0;
};

}  // namespace flux::server::wire
