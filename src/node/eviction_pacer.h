// Tells the leaders of a worker's groups how much to evict (docs/design/0036-caches.md).
//
// Owned by the worker's loop.
#pragma once

#include "node/worker_parts.h"

namespace flux::node {

class EvictionPacer {
 public:
  explicit EvictionPacer(const WorkerParts& parts) : parts_(parts) {}

  // Call it at every tick. `measures_process`: Admission::memory_used() is fresh.
  void pace(const api::EvictionPolicies& policies, bool measures_process);
  // Takes the report of a replica to its leader, which may be here.
  void on_report(const EvictionReport& report);

 private:
  void report_to_leader(Replica& replica, double part_to_evict);

  const WorkerParts parts_;
  bool is_evicting_ = false;  // a keyspace has a policy, and the engine can follow it
};

}  // namespace flux::node
