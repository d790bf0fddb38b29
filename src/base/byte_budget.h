// Limits the bytes that wait for the clients of a node, over all of their connections. Thread-safe.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstddef>

namespace flux {

class ByteBudget {
 public:
  // Above `bytes_max`, each connection may have only a little.
  explicit ByteBudget(size_t bytes_max) : usual_bytes_max_(bytes_max), bytes_max_(bytes_max) {}
  size_t used() const { return used_.load(std::memory_order_relaxed); }
  bool is_exceeded() const { return used() > bytes_max_.load(std::memory_order_relaxed); }
  // From here on, what can wait for its client does so. Then little is ever refused.
  bool is_tight() const { return used() > bytes_max_.load(std::memory_order_relaxed) / 2; }
  // The memory has room only for so many bytes. The limit never rises above that of the constructor.
  void fit_into(size_t bytes) { bytes_max_.store(std::min(bytes, usual_bytes_max_), std::memory_order_relaxed); }

 private:
  friend class ByteShare;
  const size_t usual_bytes_max_;
  std::atomic<size_t> bytes_max_;
  std::atomic<size_t> used_ = 0;
};

// The part of one connection. Not thread-safe.
class ByteShare {
 public:
  // Less than this is not counted, so that most connections never touch the budget.
  static constexpr size_t kSmallBytes = 64 * 1024;

  // `budget` may be null: no limit. Otherwise it must outlive the share.
  explicit ByteShare(ByteBudget* budget) : budget_(budget) {}
  ~ByteShare() { set(0); }
  ByteShare(const ByteShare&) = delete;
  ByteShare& operator=(const ByteShare&) = delete;

  void set(size_t bytes) {
    if (bytes <= kSmallBytes) bytes = 0;
    if (budget_ == nullptr || bytes == bytes_) return;
    budget_->used_.fetch_add(bytes - bytes_, std::memory_order_relaxed);
    bytes_ = bytes;
  }
  bool is_budget_exceeded() const { return budget_ != nullptr && budget_->is_exceeded(); }
  bool is_budget_tight() const { return budget_ != nullptr && budget_->is_tight(); }

 private:
  ByteBudget* const budget_;
  size_t bytes_ = 0;
};

}  // namespace flux
