// Asks the other nodes for the time, so that the ClusterClock notices if the clock of this node is ahead.
//
// Owned by the worker's loop.
#pragma once

#include "node/worker_parts.h"

namespace flux::node {

class ClockWatch {
 public:
  explicit ClockWatch(const WorkerParts& parts) : parts_(parts) {}

  void ask(NodeId peer);
  // Asks all nodes, and warns once if the earlier answers limit the time of writes.
  void compare();

 private:
  const WorkerParts parts_;
  bool is_ahead_ = false;  // and that was logged
};

}  // namespace flux::node
