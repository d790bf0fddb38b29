#include "types/numbers.h"

#include <algorithm>
#include <cerrno>
#include <cfenv>
#include <cmath>
#include <cstdio>
#include <cstdlib>

namespace flux::types {
namespace {

constexpr size_t kFloatBytes = 5 * 1024;

// Rounds value + rest, where `rest` is less than the last bit of `value`, and only its sign matters.
long double round_to_bits(long double value, long double rest, FloatBits bits) {
  if (bits.count >= LDBL_MANT_DIG || value == 0 || !std::isfinite(value)) return value;
  const int shift = bits.count - 1 - std::max(std::ilogb(value), LDBL_MIN_EXP - 1);
  const long double scaled = std::scalbn(value, shift);
  const long double below = std::floor(scaled);
  const bool is_tie = scaled - below == 0.5L;
  const bool goes_up = is_tie ? rest > 0 || (rest == 0 && std::fmod(below, 2.0L) != 0) : scaled - below > 0.5L;
  return std::scalbn(below + (goes_up ? 1 : 0), -shift);
}

// Rounding the nearest long double again could give the wrong neighbour.
long double parse_rounded(const char* text, FloatBits bits) {
  std::fesetround(FE_DOWNWARD);
  const long double below = std::strtold(text, nullptr);
  std::fesetround(FE_UPWARD);
  const long double above = std::strtold(text, nullptr);
  std::fesetround(FE_TONEAREST);
  return round_to_bits(below, above > below ? 1 : 0, bits);
}

}  // namespace

long double add_rounded(long double a, long double b, FloatBits bits) {
  // The error of a sum is itself a long double (Knuth, The Art of Computer Programming, section 4.2.2).
  const long double sum = a + b;
  const long double part_of_b = sum - a;
  return round_to_bits(sum, (a - (sum - part_of_b)) + (b - part_of_b), bits);
}

std::optional<long double> parse_float(std::string_view text, FloatBits bits) {
  // format_float() writes up to 4953 characters, which must parse again. Redis has the same limit.
  if (text.empty() || text.size() >= kFloatBytes) return std::nullopt;
  if (static_cast<unsigned char>(text.front()) <= ' ') return std::nullopt;
  const std::string copy(text);
  char* end = nullptr;
  errno = 0;
  const long double value = std::strtold(copy.c_str(), &end);
  // As in Redis, "inf" is a number. A number outside the range of long double is an error.
  const bool out_of_range = errno == ERANGE && (std::isinf(value) || value == 0);
  if (end != copy.c_str() + copy.size() || std::isnan(value) || out_of_range) return std::nullopt;
  if (bits.count >= LDBL_MANT_DIG || value == 0 || std::isinf(value)) return value;
  const long double rounded = parse_rounded(copy.c_str(), bits);
  return rounded == 0 || std::isinf(rounded) ? std::nullopt : std::optional(rounded);
}

std::string format_float(long double value) {
  char buffer[kFloatBytes];
  const int size = std::snprintf(buffer, sizeof(buffer), "%.17Lf", value);
  std::string text(buffer, static_cast<size_t>(size));
  if (text.find('.') != std::string::npos) {
    while (text.back() == '0') text.pop_back();
    if (text.back() == '.') text.pop_back();
  }
  return text == "-0" ? "0" : text;
}

}  // namespace flux::types
