// Tells all nodes, this one too, while a leader of a worker applies long entries. So their requests wait (Grace).
//
// Owned by the worker's loop.
#pragma once

#include "node/worker_parts.h"

namespace flux::node {

class LongEntries {
 public:
  explicit LongEntries(const WorkerParts& parts) : parts_(parts) {}

  // Call this at every tick.
  void look();

 private:
  const WorkerParts parts_;
  // Since the first look that has found a paused entry:
  MonoTime since_;
  size_t busy_looks_ = 0;
};

}  // namespace flux::node
