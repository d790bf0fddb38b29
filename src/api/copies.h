// Waits until replicas other than the leaders have some writes: for WAIT, and for the durability of a request.
#pragma once

#include <functional>
#include <vector>

#include "api/kv_service.h"

namespace flux::api {

struct CopiesWanted {
  std::vector<Position> positions;  // REQUIRES: not empty. One of group 0 stands for its whole log.
  uint32_t copies = 0;
  ReplicationMode durability = ReplicationMode::kAsync;
  MonoTime deadline;
};

struct CopiesFound {
  Status status;        // why a group could not be asked; its copies count as 0
  uint64_t copies = 0;  // the least over all positions
  bool are_enough = false;
  bool are_synced = true;  // see kUnsyncedCopies
  bool has_count = false;  // false: all groups are gone, and their shards have reached the standbys of other groups
};

// Calls `done` once each position has as many copies as are wanted, or at the deadline. `now` tells the time of the
// service's loop, or MonoTime::infinite() to give up. `kv` must live until `done` is called.
void await_copies(KvService& kv, const CopiesWanted& wanted, std::function<MonoTime()> now,
                  absl::AnyInvocable<void(CopiesFound)> done);

}  // namespace flux::api
