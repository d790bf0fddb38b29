#include "engine/rocksdb/erased_ranges.h"

#include <algorithm>
#include <iterator>

namespace flux::engine {
namespace {

// Returns the first range that ends at `key` or later.
ErasedRanges::HighByLow::const_iterator first_reaching(const ErasedRanges::HighByLow& ranges, std::string_view key) {
  const auto after = ranges.upper_bound(key);
  if (after == ranges.begin()) return after;
  const std::string& high = std::prev(after)->second;
  return high.empty() || key <= high ? std::prev(after) : after;
}

}  // namespace

void ErasedRanges::add(Family family, std::string_view low, std::string_view high) {
  HighByLow& ranges = ranges_[static_cast<size_t>(family)];
  Range joined{std::string(low), std::string(high)};
  for (auto it = first_reaching(ranges, low); it != ranges.end() && (high.empty() || it->first <= high);) {
    joined.low = std::min(joined.low, it->first);
    if (!joined.high.empty() && (it->second.empty() || joined.high < it->second)) joined.high = it->second;
    it = ranges.erase(it);
  }
  ranges.emplace(std::move(joined.low), std::move(joined.high));
}

bool ErasedRanges::contains(Family family, std::string_view key) const {
  const HighByLow& ranges = of(family);
  if (ranges.empty()) return false;
  const auto range = first_reaching(ranges, key);
  return range != ranges.end() && is_within(key, range->first, range->second);
}

std::vector<ErasedRanges::Range> ErasedRanges::gaps(Family family, std::string_view low, std::string_view high) const {
  std::vector<Range> found;
  const HighByLow& ranges = of(family);
  for (auto it = first_reaching(ranges, low); it != ranges.end() && is_within(it->first, {}, high); ++it) {
    if (low < it->first) found.push_back({std::string(low), it->first});
    if (it->second.empty()) return found;
    low = it->second;
  }
  if (is_within(low, {}, high)) found.push_back({std::string(low), std::string(high)});
  return found;
}

}  // namespace flux::engine
