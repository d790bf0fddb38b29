// Calls other nodes while this node hears no leader of group 0, so that they learn its address from the greeting.
//
// A leader that has restarted knows the nodes of its snapshot, but those of its log only after its next commit. That
// commit may need a standby that was added later, and in a large cluster a standby has no other reason to call.
//
// Owned by the loop of the worker that has group 0.
#pragma once

#include "node/worker_parts.h"

namespace flux::node {

class LeaderSearch {
 public:
  explicit LeaderSearch(const WorkerParts& parts) : parts_(parts) {}

  // Call this once a second.
  void maintain();

 private:
  const WorkerParts parts_;
  size_t turn_ = 0;
};

}  // namespace flux::node
