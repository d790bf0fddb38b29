#include "engine/rocksdb/disk_waits.h"

#include <rocksdb/perf_context.h>

#include <algorithm>

namespace flux::engine {
namespace {

// A block comes from the kernel's cache in less time.
constexpr std::chrono::microseconds kBlockFromDisk{60};
// A longer wait counts as this, so that one pause of a thread does not look like a slow disk.
constexpr std::chrono::nanoseconds kCountedWaitMax = std::chrono::milliseconds(1);
constexpr int64_t kLookupsAveraged = 256;
// It costs about this much to hand a lookup to another thread.
constexpr std::chrono::nanoseconds kSlowAverage = std::chrono::microseconds(10);
// Keys in the layers cause no lookups that could lower the average.
constexpr std::chrono::seconds kWaitRemembered{2};
// One command may make hundreds of lookups in the blocks that it has waited for, and again after its rehearsal. They
// lower the average just before the next command asks.
constexpr std::chrono::milliseconds kStaysSlow{100};
constexpr size_t kLargeValueBytes = 1 << 20;

uint64_t blocks_loaded_by_thread() { return rocksdb::get_perf_context()->block_read_count; }

}  // namespace

DiskWaits::Watch::Watch(DiskWaits& waits, Family family, size_t lookups)
    : waits_(waits), family_(family), lookups_(lookups), blocks_(blocks_loaded_by_thread()) {}

DiskWaits::Watch::~Watch() {
  const uint64_t blocks = blocks_loaded_by_thread() - blocks_;
  if (lookups_ == kStepOfWalk && blocks == 0) return;
  const Clock::time_point now = Clock::now();
  const size_t lookups = std::max<size_t>(lookups_, 1);
  for (size_t i = 0; i < lookups; ++i)
    waits_.note(family_, (blocks + lookups - 1) / lookups, (now - began_) / lookups, now);
}

void DiskWaits::note(Family family, uint64_t blocks, Clock::duration time, Clock::time_point now) {
  OfFamily& own = families_[static_cast<size_t>(family)];
  const bool has_waited = blocks > 0 && time >= kBlockFromDisk * static_cast<int64_t>(blocks);
  const int64_t sum = own.sum.load(std::memory_order_relaxed);
  if (const Clock::time_point until = own.stays_slow_until; until != Clock::time_point() && until <= now)
    own.stays_slow_until = Clock::time_point();
  if (!has_waited && sum < kLookupsAveraged) return;
  const int64_t wait = has_waited ? std::min<std::chrono::nanoseconds>(time, kCountedWaitMax).count() : 0;
  own.sum.store(sum - sum / kLookupsAveraged + wait, std::memory_order_relaxed);
  if (!has_waited) return;
  own.last_wait.store(now, std::memory_order_relaxed);
  if (is_slow_on_average(family)) own.stays_slow_until = now + kStaysSlow;
}

void DiskWaits::note_hits(Family family, uint64_t lookups) {
  std::atomic<int64_t>& shared = families_[static_cast<size_t>(family)].sum;
  int64_t sum = shared.load(std::memory_order_relaxed);
  if (sum < kLookupsAveraged) return;
  for (; lookups > 0; --lookups) sum -= sum / kLookupsAveraged;
  shared.store(sum, std::memory_order_relaxed);
}

void DiskWaits::note_value(size_t bytes) {
  if (bytes >= kLargeValueBytes) last_large_value_.store(Clock::now(), std::memory_order_relaxed);
}

bool DiskWaits::wants_many_readers() const {
  return (is_slow(Family::kData) || is_slow(Family::kParts) || is_slow(Family::kIndex)) &&
         Clock::now() - last_large_value_.load(std::memory_order_relaxed) >= kWaitRemembered;
}

bool DiskWaits::is_slow_on_average(Family family) const {
  return families_[static_cast<size_t>(family)].sum.load(std::memory_order_relaxed) >=
         kSlowAverage.count() * kLookupsAveraged;
}

bool DiskWaits::is_slow(Family family) const {
  const Clock::time_point until = families_[static_cast<size_t>(family)].stays_slow_until;
  return (until != Clock::time_point() || is_slow_on_average(family)) && is_slow(family, Clock::now());
}

bool DiskWaits::is_slow(Family family, Clock::time_point now) const {
  const OfFamily& own = families_[static_cast<size_t>(family)];
  return now < own.stays_slow_until.load() ||
         (is_slow_on_average(family) && now - own.last_wait.load(std::memory_order_relaxed) < kWaitRemembered);
}

}  // namespace flux::engine
