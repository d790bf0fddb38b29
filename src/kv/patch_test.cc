// Goal: a patch gives its target, and is as short as the change.
#include "kv/patch.h"

#include <gtest/gtest.h>

#include "base/rng.h"
#include "base/types.h"

namespace flux::kv {
namespace {

std::string drawn_text(Rng& rng, size_t size, uint64_t letters) {
  std::string text(size, '\0');
  for (char& each : text) each = static_cast<char>(rng.below(letters));
  return text;
}

TEST(Patch, gives_its_target_for_drawn_edits) {
  Rng rng(1);
  for (int round = 0; round < 5'000; ++round) {
    const uint64_t letters = uint64_t{1} << rng.below(9);
    const std::string base = drawn_text(rng, rng.below(uint64_t{2} << rng.below(12)), letters);
    std::string target = base;
    for (uint64_t edits = rng.below(100) < 90 ? rng.below(5) : 200; edits > 0; --edits) {
      const size_t place = rng.below(target.size() + 1), dropped = rng.below(20);
      target.replace(place, dropped, drawn_text(rng, rng.below(20), letters));
    }
    ASSERT_EQ(apply_patch(base, make_patch(base, target)), target) << round;
  }
}

TEST(Patch, is_short_for_a_few_edits) {
  Rng rng(2);
  const std::string base = drawn_text(rng, 1_MiB, 256);
  EXPECT_EQ(make_patch(base, base), "");
  std::string target = base;
  target.insert(900'000, "inserted").erase(300'000, 50).replace(1, 1, "count");
  EXPECT_LE(make_patch(base, target).size(), 32);
  const std::string zeros(1_MiB, '\0');
  target = zeros;
  target[1'000] = target[800'000] = 1;
  EXPECT_LE(make_patch(zeros, target).size(), 16);
}

TEST(Patch, is_refused_if_it_does_not_fit) {
  const std::string patch = make_patch("a long base", "a long case");
  EXPECT_EQ(apply_patch("a long", patch), std::nullopt);
  EXPECT_EQ(apply_patch("a long ", patch), std::nullopt);
  EXPECT_EQ(apply_patch("a long base", patch.substr(0, patch.size() - 1)), std::nullopt);
}

}  // namespace
}  // namespace flux::kv
