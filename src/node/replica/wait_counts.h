// Counts the requests of a node by their longest wait. Thread-safe.
#pragma once

#include <atomic>

#include "api/wait.h"

namespace flux::node {

class WaitCounts {
 public:
  // Call it when the request is answered. Returns its argument, for the reply.
  api::Waited count(api::Waited longest) {
    if (longest.why == api::Wait::kNone) return longest;
    auto& usage = usages_[static_cast<size_t>(longest.why)];
    usage.count.fetch_add(1, std::memory_order_relaxed);
    usage.micros.fetch_add(longest.micros, std::memory_order_relaxed);
    return longest;
  }
  api::WaitUsages<uint64_t> totals() const {
    api::WaitUsages<uint64_t> totals;
    for (size_t i = 0; i < totals.size(); ++i) totals[i] = {usages_[i].count, usages_[i].micros};
    return totals;
  }

 private:
  api::WaitUsages<std::atomic<uint64_t>> usages_;
};

}  // namespace flux::node
