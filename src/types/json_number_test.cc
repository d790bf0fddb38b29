// Goal: arithmetic on JSON numbers keeps whole numbers exact, rounds powers well, and prints as RedisJSON does.
#include "types/json_number.h"

#include <gtest/gtest.h>

#include <cmath>

#include "base/rng.h"

namespace flux::types::json {
namespace {

std::string result_of(std::string_view left, Arithmetic operation, std::string_view right) {
  const Result<std::string> result = calculate(Number::of(left), operation, Number::of(right));
  return result.ok() ? *result : result.status().message();
}

TEST(JsonNumber, whole_numbers_stay_whole_or_overflow) {
  EXPECT_EQ(result_of("9007199254740993", Arithmetic::kAdd, "2"), "9007199254740995");
  EXPECT_EQ(result_of("9223372036854775807", Arithmetic::kAdd, "1"), "numeric overflow");
  EXPECT_EQ(result_of("9223372036854775808", Arithmetic::kAdd, "1"), "9223372036854775809");
  EXPECT_EQ(result_of("18446744073709551615", Arithmetic::kAdd, "1"), "numeric overflow");
  EXPECT_EQ(result_of("-9223372036854775808", Arithmetic::kAdd, "-1"), "numeric overflow");
  EXPECT_EQ(result_of("4294967296", Arithmetic::kMultiply, "4294967296"), "numeric overflow");
  EXPECT_EQ(result_of("-2", Arithmetic::kPower, "63"), "-9223372036854775808");
  EXPECT_EQ(result_of("2", Arithmetic::kPower, "64"), "numeric overflow");
  EXPECT_EQ(result_of("-1", Arithmetic::kPower, "9223372036854775807"), "-1");
  EXPECT_EQ(result_of("2", Arithmetic::kMultiply, "2.0"), "4.0");
}

TEST(JsonNumber, a_result_must_be_finite) {
  EXPECT_EQ(result_of("1e308", Arithmetic::kMultiply, "10"), "result is not a number");
  EXPECT_EQ(result_of("1e999", Arithmetic::kMultiply, "0"), "result is not a number");
  EXPECT_EQ(result_of("-8", Arithmetic::kPower, "0.5"), "result is not a number");
  EXPECT_EQ(result_of("0", Arithmetic::kPower, "-1.0"), "result is not a number");
  EXPECT_EQ(result_of("2", Arithmetic::kPower, "1e300"), "result is not a number");
  EXPECT_EQ(result_of("2", Arithmetic::kPower, "-1e300"), "0.0");
}

TEST(JsonNumber, a_double_has_its_shortest_text) {
  const std::pair<double, std::string_view> cases[] = {{0.1 + 0.2, "0.30000000000000004"},
                                                       {-0.0, "-0.0"},
                                                       {1e15, "1000000000000000.0"},
                                                       {1e16, "1e16"},
                                                       {1.5e300, "1.5e300"},
                                                       {1e-5, "0.00001"},
                                                       {-1.25e-6, "-1.25e-6"},
                                                       {5e-324, "5e-324"}};
  for (const auto& [number, text] : cases) EXPECT_EQ(text_of_real(number), text);
}

TEST(JsonNumber, powers_are_exact_or_next_to_those_of_libm) {
  EXPECT_EQ(result_of("-2.0", Arithmetic::kPower, "3"), "-8.0");
  EXPECT_EQ(result_of("81", Arithmetic::kPower, "0.25"), "3.0");
  EXPECT_EQ(result_of("10.0", Arithmetic::kPower, "22"), "1e22");
  EXPECT_EQ(result_of("2.0", Arithmetic::kPower, "-1074"), "5e-324");
  Rng rng(1);
  int unequal = 0;
  for (int round = 0; round < 5'000; ++round) {
    const double base = std::ldexp(static_cast<double>(1 + rng.below(1'000'000)), static_cast<int>(rng.below(40)) - 30);
    const double exponent = static_cast<double>(rng.below(60'000)) / 1'000 - 30, expected = std::pow(base, exponent);
    const double found = Number::of(calculate({{}, base}, Arithmetic::kPower, {{}, exponent}).value()).real;
    ASSERT_TRUE(found == expected || std::nextafter(found, expected) == expected) << base << " ^ " << exponent;
    unequal += found != expected ? 1 : 0;
  }
  EXPECT_LT(unequal, 50);
}

}  // namespace
}  // namespace flux::types::json
