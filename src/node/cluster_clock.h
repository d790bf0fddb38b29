// Compares this node's wall clock with those of the other nodes. Writes get the wall time of their leader, and the time
// of a group never goes back. So one leader whose clock is a year ahead would stop the expiry of keys for a year.
// A node that has too few others to ask compares its wall clock with its monotonic clock instead.
//
// Thread-safe.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <mutex>
#include <span>

#include "api/admin_service.h"
#include "base/types.h"

namespace flux::node {

class ClusterClock {
 public:
  // How far the time of writes may be ahead of the clocks of most nodes.
  static constexpr Millis kAheadMax{120'000};

  // How long a larger jump of the wall clock must last before a node believes it without asking others.
  static constexpr Millis kJumpPatience{600'000};

  // Records that the clock of another node shows `theirs`. `all`: the nodes that are asked, and this one.
  void heard(NodeId node, WallMillis theirs, MonoTime now, std::span<const api::NodeRecord> all);
  // Returns `ours`, but at most the time that most nodes have reached, plus kAheadMax. Without an answer from most
  // nodes, a jump ahead is left out until kJumpPatience has passed. Call it at least every few seconds.
  WallMillis bound(WallMillis ours, MonoTime now);

 private:
  static constexpr int64_t kNoLimit = INT64_MAX;
  static int64_t millis(MonoTime now) { return now.since_start().count() / 1000; }

  // Updates and returns believed_origin_, given the origin that our wall clock shows now.
  int64_t follow_own_clock(int64_t origin, MonoTime now);

  std::mutex mutex_;
  // Milliseconds of wall time when this process started, by the clock of each node. The monotonic clock continues them,
  // so that a step of our own wall clock shows at once.
  std::map<NodeId, int64_t> origins_;               // guarded by mutex_
  std::atomic<int64_t> reached_by_most_{kNoLimit};  // likewise
  std::atomic<int64_t> believed_origin_{kNoLimit};  // likewise, by our own clock before it jumped
  std::atomic<int64_t> jumped_at_{kNoLimit};        // millis() when the present jump was first seen
};

}  // namespace flux::node
