// Goal: a processor with a wider long double computes exactly as one with a narrower one. Here, double is the narrower.
#include "types/numbers.h"

#include <fmt/core.h>
#include <gtest/gtest.h>

#include <cmath>
#include <cstdlib>

#include "base/rng.h"

namespace flux::types {
namespace {

constexpr FloatBits kBitsOfDouble{DBL_MANT_DIG};

TEST(NarrowFloats, are_parsed_and_added_as_the_processor_does) {
  Rng rng(1);
  const auto draw = [&] {
    return fmt::format("{}{}.{}e-{}", rng.chance(0.5) ? "-" : "", rng.below(1'000), rng.next(), rng.below(25));
  };
  for (int i = 0; i < 20'000; ++i) {
    const std::string first = draw();
    const std::string second = draw();
    const double a = std::strtod(first.c_str(), nullptr);
    const double b = std::strtod(second.c_str(), nullptr);
    ASSERT_EQ(parse_float(first, kBitsOfDouble), a) << first;
    ASSERT_EQ(add_rounded(a, b, kBitsOfDouble), a + b) << first << " + " << second;
  }
}

TEST(NarrowFloats, a_tie_is_decided_by_bits_that_a_long_double_lacks) {
  const long double half = std::ldexp(1.0L, -DBL_MANT_DIG);
  EXPECT_EQ(add_rounded(1, half, kBitsOfDouble), 1);
  EXPECT_EQ(add_rounded(1, half * (1 + DBL_EPSILON), kBitsOfDouble), 1 + DBL_EPSILON);
  EXPECT_EQ(parse_float("9007199254740993", kBitsOfDouble), 9007199254740992.0L);
  EXPECT_EQ(parse_float("9007199254740993.000000000000000000000000000001", kBitsOfDouble), 9007199254740994.0L);
}

}  // namespace
}  // namespace flux::types
