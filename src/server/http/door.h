// The HTTP door: listens for HTTP/1.1 on the loops of all workers.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "base/byte_budget.h"
#include "base/memory_room.h"
#include "env/net.h"
#include "server/http/routes.h"
#include "server/loop_services.h"

namespace flux::server::http {

struct DoorOptions {
  env::Address listen;
  size_t connections_max = 1024;
  // As for the other doors.
  ByteBudget* waiting_bytes = nullptr;
  std::shared_ptr<MemoryRoom> room = {};  // a large body waits for it; null: the memory has no limit
  AddMetrics extra_metrics;               // called for every scrape, on any of the loops
  const Operations* operations = &node_operations();
  // How long a connection that was answered may wait with its next request.
  Micros idle_timeout = Millis(10'000);
  // Above connections_max, so many connections of a gateway may still make one request, if it is a probe.
  size_t spare_connections = 0;
  // See browser_guard.h. A gateway serves no console, and its clients may use any name for it.
  bool guards_browsers = true;
  std::vector<std::string> host_names = {};
};

class Door {
 public:
  static Result<std::unique_ptr<Door>> open(env::Network& network, const std::vector<LoopServices>& services,
                                            DoorOptions options);
  virtual ~Door() = default;
  virtual env::Address local() const = 0;
  // Open now. Any thread.
  virtual size_t connections() const = 0;
  // Accepts no more connections, and closes each open one after its next answer, or after a second without a request.
  // Watches end at once. `done` runs on one of the loops when no connection is left. Call it once, on the first loop.
  virtual void finish(env::Task done) = 0;
};

}  // namespace flux::server::http
