#include "engine/rocksdb/layer_budget.h"

#include <algorithm>

namespace flux::engine {

void LayerBudget::set_limit(uint64_t bytes) {
  limit_ = bytes;
  fit_cache();
}

void LayerBudget::fit_cache() {
  const std::lock_guard lock(fitting_);
  const uint64_t limit = limit_;
  // A new capacity locks all parts of the cache, so it changes only in steps.
  const uint64_t step = limit / 64 + 1;
  const uint64_t capacity = limit - std::min(layer_bytes() / step * step, limit - limit / 4);
  if (capacity != cache_->GetCapacity()) cache_->SetCapacity(capacity);
}

}  // namespace flux::engine
