// The ranges of keys that a layer has erased. Ranges that overlap or touch become one.
#pragma once

#include <array>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "engine/family.h"
#include "engine/memory/cow.h"

namespace flux::engine {

// All ranges are [low, high). An empty `high` means no upper bound.
class ErasedRanges final : public CowNode {
 public:
  struct Range {
    std::string low;
    std::string high;
    bool operator==(const Range&) const = default;
  };
  using HighByLow = std::map<std::string, std::string, std::less<>>;

  // REQUIRES: the range is not empty.
  void add(Family family, std::string_view low, std::string_view high);
  bool contains(Family family, std::string_view key) const;
  // Returns the parts of a range that are not erased, in ascending order.
  std::vector<Range> gaps(Family family, std::string_view low, std::string_view high) const;
  const HighByLow& of(Family family) const { return ranges_[static_cast<size_t>(family)]; }

 private:
  std::array<HighByLow, kFamilyCount> ranges_;
};

}  // namespace flux::engine
