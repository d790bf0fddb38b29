// Goal: erased ranges hide exactly the keys that were erased, however they overlap.
#include "engine/rocksdb/erased_ranges.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <iterator>
#include <set>

#include "base/rng.h"

namespace flux::engine {
namespace {

TEST(ErasedRanges, ranges_that_touch_become_one) {
  ErasedRanges erased;
  erased.add(Family::kData, "b", "c");
  erased.add(Family::kData, "d", "e");
  erased.add(Family::kData, "c", "d");
  EXPECT_EQ(erased.of(Family::kData), (ErasedRanges::HighByLow{{"b", "e"}}));
  EXPECT_EQ(erased.gaps(Family::kData, "", ""), (std::vector<ErasedRanges::Range>{{"", "b"}, {"e", ""}}));
  EXPECT_FALSE(erased.contains(Family::kParts, "c"));
}

TEST(ErasedRanges, agree_with_a_set_of_keys) {
  const std::vector<std::string> keys = {"", "a", "b", "c", "d", "e", "f", "g", "h", "i"};
  Rng rng(1);
  for (int round = 0; round < 500; ++round) {
    ErasedRanges erased;
    std::set<std::string> gone;
    for (int step = 0; step < 5; ++step) {
      const std::string& low = keys[rng.below(keys.size())];
      const std::string& high = keys[rng.below(keys.size())];
      const std::vector<ErasedRanges::Range> gaps = erased.gaps(Family::kData, low, high);
      for (const std::string& key : keys) {
        ASSERT_EQ(erased.contains(Family::kData, key), gone.contains(key));
        const auto count =
            std::ranges::count_if(gaps, [&](const auto& gap) { return is_within(key, gap.low, gap.high); });
        ASSERT_EQ(count, is_within(key, low, high) && !gone.contains(key) ? 1 : 0);
      }
      if (!is_within(low, {}, high)) continue;
      erased.add(Family::kData, low, high);
      std::ranges::copy_if(keys, std::inserter(gone, gone.end()),
                           [&](const auto& key) { return is_within(key, low, high); });
    }
  }
}

}  // namespace
}  // namespace flux::engine
