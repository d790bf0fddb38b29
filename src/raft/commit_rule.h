// The learners that a leader waits for, in addition to a majority of the voters (docs/design/0026-standbys.md).
#pragma once

#include <cstdint>

#include "base/replication_mode.h"
#include "raft/node_set.h"

namespace flux::raft {

inline constexpr Micros kFenceAfterMax = std::chrono::hours(24);

// Commits, the confirmation of reads and the lease obey the rule. Elections and check_quorum ignore it.
struct CommitRule {
  ReplicationMode mode = ReplicationMode::kAsync;
  // The learners that count. Invariant: not empty if binds().
  NodeSet standbys;
  // With kAsync: the leader commits and confirms nothing unless a standby has answered a message that is younger than
  // this. 0: no limit.
  Micros fence_after{0};
  uint64_t revision = 0;  // belongs to the driver

  // Whether every commit waits for a standby.
  bool waits() const { return mode != ReplicationMode::kAsync; }
  // Whether a leader stops without its standbys.
  bool binds() const { return waits() || fence_after > Micros(0); }
  bool operator==(const CommitRule&) const = default;
};

}  // namespace flux::raft
