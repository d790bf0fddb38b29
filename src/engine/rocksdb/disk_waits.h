// Tells whether the reads of a RocksDB store have lately waited for its disk (docs/design/0029-layers.md).
//
// Thread-safe. Threads that note reads at the same moment may lose one of them.
#pragma once

#include <array>
#include <atomic>
#include <chrono>
#include <cstdint>

#include "engine/family.h"

namespace flux::engine {

class DiskWaits {
 public:
  using Clock = std::chrono::steady_clock;

  // Notes the reads that its thread makes while it exists, as so many lookups.
  class Watch {
   public:
    // In place of a number: the step counts as a lookup only if it loads a block.
    static constexpr size_t kStepOfWalk = 0;

    Watch(DiskWaits& waits, Family family, size_t lookups = 1);
    ~Watch();
    Watch(const Watch&) = delete;
    Watch& operator=(const Watch&) = delete;

   private:
    DiskWaits& waits_;
    const Family family_;
    const size_t lookups_;
    const uint64_t blocks_;
    const Clock::time_point began_ = Clock::now();
  };

  // A lookup has ended at `now`. It has taken `time`, and loaded so many blocks that RocksDB's cache lacked.
  void note(Family family, uint64_t blocks, Clock::duration time, Clock::time_point now);
  // So many lookups were answered from memory.
  void note_hits(Family family, uint64_t lookups);
  // Whether a lookup waits so long on average, or did a moment ago, that another thread should do it first.
  bool is_slow(Family family) const;
  bool is_slow(Family family, Clock::time_point now) const;

  // Call it with each value that was read.
  void note_value(size_t bytes);
  // Whether many threads should read at once: they would mostly wait, and none would hold a large value.
  bool wants_many_readers() const;

 private:
  struct OfFamily {
    std::atomic<int64_t> sum = 0;  // of the waits of the last lookups, in nanoseconds; older ones count less
    std::atomic<Clock::time_point> last_wait = Clock::time_point();
    std::atomic<Clock::time_point> stays_slow_until = Clock::time_point();  // zero, once a lookup has seen it pass
  };
  bool is_slow_on_average(Family family) const;

  std::array<OfFamily, kFamilyCount> families_;
  std::atomic<Clock::time_point> last_large_value_ = Clock::time_point();
};

}  // namespace flux::engine
