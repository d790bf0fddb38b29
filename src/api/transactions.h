// The counts and locks of transactions over groups, for operators. Value types.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "base/types.h"

namespace flux::api {

// The work of a replica as the coordinator of transactions over groups, since its process began.
struct TxnCounts {
  uint64_t committed = 0;  // requests whose Decide it has proposed
  uint64_t failed = 0;     // requests that it has refused, without effects
  uint64_t batches = 0;    // Decides
  uint64_t wounds = 0;     // batches that gave way to an older request, and began again
};

struct ShownLock {
  GroupId group;
  std::string id;  // of its batch
  GroupId coordinator;
  uint64_t age_ms = 0;
  uint64_t keys = 0;
  uint64_t ranges = 0;
  std::string first_key;  // encoded; only its beginning
  static void fields(auto& self, auto& io) {
    io(self.group, self.id, self.coordinator, self.age_ms, self.keys, self.ranges, self.first_key);
  }
};

// Requests over groups, by the prefix that their keys share.
using PrefixCounts = std::map<std::string, uint64_t>;

struct GroupTransactions {
  TxnCounts counts;
  uint64_t waiting = 0;  // requests in its coordinator
  uint64_t locks = 0;    // batches that hold one in the group
  uint64_t decisions = 0;
  std::vector<ShownLock> oldest;  // up to 100 locks, the oldest first
  PrefixCounts crossing = {};     // of the last one to two minutes
};

}  // namespace flux::api
