#include "node/cluster_clock.h"

#include <algorithm>
#include <cstdlib>
#include <vector>

namespace flux::node {

void ClusterClock::heard(NodeId node, WallMillis theirs, MonoTime now, std::span<const api::NodeRecord> all) {
  const std::lock_guard lock(mutex_);
  origins_[node] = static_cast<int64_t>(theirs.value()) - millis(now);
  std::erase_if(origins_, [all](const auto& each) {
    return std::none_of(all.begin(), all.end(), [&](const api::NodeRecord& record) { return record.id == each.first; });
  });
  std::vector<int64_t> sorted;
  for (const auto& [id, origin] : origins_) sorted.push_back(origin);
  std::sort(sorted.begin(), sorted.end());
  const size_t most = all.size() / 2 + 1;
  reached_by_most_ = sorted.size() < most ? kNoLimit : sorted[most - 1];
}

int64_t ClusterClock::follow_own_clock(int64_t origin, MonoTime now) {
  // The two clocks are not read at the same moment, so the origin always varies a little.
  constexpr int64_t kNoiseMs = 1'000;
  const int64_t believed = believed_origin_;
  if (believed != kNoLimit && std::abs(origin - believed) <= kNoiseMs && jumped_at_ == kNoLimit) return believed;
  const std::lock_guard lock(mutex_);
  if (believed_origin_ != kNoLimit && std::abs(origin - believed_origin_) > kAheadMax.count()) {
    if (jumped_at_ == kNoLimit) jumped_at_ = millis(now);
    if (millis(now) - jumped_at_ < kJumpPatience.count()) return believed_origin_;
  }
  jumped_at_ = kNoLimit;
  return believed_origin_ = origin;
}

WallMillis ClusterClock::bound(WallMillis ours, MonoTime now) {
  const int64_t origin = static_cast<int64_t>(ours.value()) - millis(now);
  const int64_t believed = follow_own_clock(origin, now);
  const int64_t reached = reached_by_most_;
  if (reached == kNoLimit && origin - believed <= kAheadMax.count()) return ours;
  const int64_t latest_origin = reached == kNoLimit ? believed : reached + kAheadMax.count();
  const int64_t latest = std::max<int64_t>(latest_origin + millis(now), 0);
  return std::min(ours, WallMillis(static_cast<uint64_t>(latest)));
}

}  // namespace flux::node
