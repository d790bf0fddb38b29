#include "node/memory_pressure.h"

#include <algorithm>

#include "base/types.h"

namespace flux::node {
namespace {

constexpr size_t kProcessMeasurementsKept = 10;
// The default keyspace has a leaf for each slot. Those with few keys have much more memory than their records need.
constexpr uint64_t kSmallLeavesBytes = 8_MiB;

}  // namespace

void MemoryPressure::set_load(uint64_t worker, const Load& load) {
  const std::lock_guard lock(mutex_);
  loads_[worker] = load;
}

void MemoryPressure::note_process(uint64_t bytes) {
  const std::lock_guard lock(mutex_);
  other_bytes_.push_back(bytes - std::min(bytes, sum().engine_bytes));
  if (other_bytes_.size() > kProcessMeasurementsKept) other_bytes_.pop_front();
}

MemoryPressure::Load MemoryPressure::sum() const {
  Load all;
  for (const auto& [worker, load] : loads_) {
    all.data_bytes += load.data_bytes;
    all.engine_bytes += load.engine_bytes;
    all.evictable_bytes += load.evictable_bytes;
  }
  return all;
}

uint64_t MemoryPressure::evictable_bytes() const {
  const std::lock_guard lock(mutex_);
  return sum().evictable_bytes;
}

double MemoryPressure::part_to_evict(uint64_t memory_bytes_max) const {
  const std::lock_guard lock(mutex_);
  const Load all = sum();
  if (memory_bytes_max == 0 || all.evictable_bytes == 0) return 0;
  // The buffers of clients, or of a replica that catches up, may shrink a cache but must not empty it.
  const uint64_t other = other_bytes_.empty() ? 0 : std::min(std::ranges::min(other_bytes_), memory_bytes_max / 2);
  const uint64_t room =
      memory_bytes_max - memory_bytes_max / 10 - other - std::min(kSmallLeavesBytes, memory_bytes_max / 16);
  const uint64_t excess = all.data_bytes - std::min(all.data_bytes, room);
  return static_cast<double>(excess) / static_cast<double>(all.evictable_bytes);
}

}  // namespace flux::node
