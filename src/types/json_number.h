// The numbers of JSON documents, and arithmetic that gives the same bits on all processors.
#pragma once

#include <absl/numeric/int128.h>

#include <compare>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/status.h"

namespace flux::types::json {

struct Number {
  // Set if the text has no fraction and no exponent, and fits 64 bits with or without a sign.
  std::optional<absl::int128> whole;
  double real = 0;  // the nearest double; infinite if the text is beyond all

  // REQUIRES: the text is a JSON number.
  static Number of(std::string_view text);
  std::partial_ordering compare(const Number& other) const {
    if (!whole || !other.whole) return real <=> other.real;
    return (*whole > *other.whole) <=> (*whole < *other.whole);
  }
  std::optional<int64_t> as_int64() const {
    return whole && *whole <= INT64_MAX ? std::optional(static_cast<int64_t>(*whole)) : std::nullopt;
  }
};

enum class Arithmetic : uint8_t { kAdd, kMultiply, kPower };

// Returns the text of the result, which is whole if both numbers are. kInvalidArgument if it overflows or is no number.
// A whole result may exceed INT64_MAX only if an operand does.
Result<std::string> calculate(const Number& left, Arithmetic operation, const Number& right);

// The shortest text that reads as this double, and never as a whole number: "2.0", "0.001", "1e21".
// REQUIRES: the number is finite.
std::string text_of_real(double number);

}  // namespace flux::types::json
