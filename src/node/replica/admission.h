// Decides whether new writes are accepted. They are refused while the log's disk is full, or while the process uses
// more memory than its limit. A node that can evict keys has a higher one. Thread-safe.
#pragma once

#include <fmt/core.h>

#include <algorithm>
#include <atomic>

#include "base/status.h"

namespace flux::node {

class Admission {
 public:
  // `system_bytes_max`: the system ends a process that uses more; 0: it does not.
  explicit Admission(uint64_t memory_bytes_max, uint64_t system_bytes_max = 0)
      : system_bytes_max_(system_bytes_max == 0 ? UINT64_MAX : system_bytes_max), memory_bytes_max_(memory_bytes_max) {}

  void set_memory_used(uint64_t bytes) { memory_used_ = bytes; }
  void set_log_full(bool full) { log_full_ = full; }
  void set_can_evict(bool can) { can_evict_ = can; }

  uint64_t memory_used() const { return memory_used_; }
  // 0: no limit.
  uint64_t memory_bytes_max() const { return memory_bytes_max_; }
  void set_memory_bytes_max(uint64_t bytes) { memory_bytes_max_ = bytes; }
  bool log_full() const { return log_full_; }
  bool can_evict() const { return can_evict_; }
  // Writes are refused above this; 0: never. Eviction keeps the data below the limit, but a snapshot may copy all of it
  // for a moment, and large requests have several copies. Neither must stop the writes of a cache.
  uint64_t refusal_bytes() const {
    const uint64_t max = memory_bytes_max_;
    return can_evict_ ? std::max(max, std::min(2 * max + kBufferBytes, system_bytes_max_ / 10 * 9)) : max;
  }
  bool over_memory() const {
    const uint64_t max = memory_bytes_max_;
    return max != 0 && memory_used_ > max && memory_used_ > refusal_bytes();
  }

  // Errors of these are definite: the write was not proposed.
  Status check_log() const {
    return log_full_ ? Status(ErrorCode::kNoSpace, "no space left on the disk of the log") : Status();
  }
  // Writes that only erase are accepted above the limit.
  Status check_memory(bool erases_only) const {
    if (!erases_only && over_memory()) {
      return Status(ErrorCode::kOutOfMemory,
                    fmt::format("command not allowed when used memory ({} bytes) > 'max-memory' ({} bytes)",
                                memory_used_.load(), memory_bytes_max_.load()));
    }
    return {};
  }

 private:
  static constexpr uint64_t kBufferBytes = uint64_t{256} << 20;

  const uint64_t system_bytes_max_;
  std::atomic<uint64_t> memory_bytes_max_;
  std::atomic<uint64_t> memory_used_ = 0;
  std::atomic<bool> log_full_ = false;
  std::atomic<bool> can_evict_ = false;
};

}  // namespace flux::node
