// The counts of a RESP door, summed over all its loops.
#pragma once

#include <cstdint>
#include <mutex>

#include "server/resp/pubsub/pubsub.h"
#include "server/resp/usage.h"

namespace flux::server::resp {

struct DoorStats {
  uint64_t connections = 0;  // open now
  uint64_t connections_accepted = 0;
  uint64_t connections_refused = 0;
  uint64_t commands = 0;
  uint64_t errors = 0;
  uint64_t protocol_errors = 0;
  uint64_t subscribers_disconnected = 0;  // by this node: they were too slow, or events were lost
  PubSubStats pubsub;
  UsageTotals usage = {};
  uint64_t blocked_clients = 0;
};

// CONFIG RESETSTAT. Metrics must never go back, so the counters go on, and INFO subtracts what they were.
// Thread-safe.
class StatsOrigin {
 public:
  void set(DoorStats now);
  DoorStats counted_since(DoorStats now) const;

 private:
  mutable std::mutex mutex_;
  DoorStats origin_;
};

}  // namespace flux::server::resp
