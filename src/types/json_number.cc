#include "types/json_number.h"

#include <algorithm>
#include <charconv>
#include <cmath>
#include <cstdlib>

#include "base/text.h"

namespace flux::types::json {
namespace {

// The pow() of libm differs between its releases, so powers are computed here. A sum of two doubles has about 106 bits,
// which is enough to round all but a few results correctly.
struct Wide {
  double high = 0;
  double low = 0;
};
constexpr Wide kLogOfTwo{0x1.62e42fefa39efp-1, 0x1.abc9e3b39803fp-56};
// The terms of both series are below 2^-106 from here on.
constexpr int kSeriesTerms = 24;

Wide exact_sum(double a, double b) {
  const double sum = a + b, part_of_b = sum - a;
  return {sum, (a - (sum - part_of_b)) + (b - part_of_b)};
}

Wide operator+(Wide a, Wide b) {
  const Wide sum = exact_sum(a.high, b.high);
  return exact_sum(sum.high, sum.low + (a.low + b.low));
}

Wide operator*(Wide a, Wide b) {
  const double product = a.high * b.high;
  return exact_sum(product, std::fma(a.high, b.high, -product) + (a.high * b.low + a.low * b.high));
}

Wide operator/(Wide a, Wide b) {
  const double quotient = a.high / b.high;
  return exact_sum(quotient, (a + b * Wide{-quotient}).high / b.high);
}

// log m = 2 (z + z^3/3 + z^5/5 + ...), with z = (m - 1) / (m + 1). REQUIRES: x is finite and above 0.
Wide logarithm(double x) {
  int exponent = 0;
  double mantissa = std::frexp(x, &exponent);
  if (mantissa < 0.7) mantissa *= 2, --exponent;
  const Wide z = exact_sum(mantissa, -1) / exact_sum(mantissa, 1), square = z * z;
  Wide sum;
  for (int term = kSeriesTerms; term >= 0; --term) sum = sum * square + Wide{2} / Wide{2.0 * term + 1};
  return sum * z + kLogOfTwo * Wide{static_cast<double>(exponent)};
}

// REQUIRES: |x| is at most 1,000.
double exponential(Wide x) {
  const double doublings = std::floor(x.high / kLogOfTwo.high + 0.5);
  const Wide rest = x + kLogOfTwo * Wide{-doublings};
  Wide sum{1};
  for (int term = kSeriesTerms; term >= 1; --term) sum = Wide{1} + sum * rest / Wide{static_cast<double>(term)};
  return std::ldexp(sum.high, static_cast<int>(doublings));
}

// REQUIRES: both are finite.
double real_power(double base, double exponent) {
  if (exponent == 0 || base == 1) return 1;
  if (base < 0 && std::floor(exponent) != exponent) return NAN;
  const double sign = std::signbit(base) && std::fabs(std::fmod(exponent, 2)) == 1 ? -1 : 1;
  if (base == 0) return exponent > 0 ? sign * 0 : HUGE_VAL;
  const Wide of_base = logarithm(std::fabs(base));
  const double estimate = of_base.high * exponent;
  if (std::fabs(estimate) > 1'000) return sign * (estimate > 0 ? HUGE_VAL : 0);
  return sign * exponential(of_base * Wide{exponent});
}

// The functions for whole numbers return nothing after an overflow.
using Whole = std::optional<absl::int128>;

Whole fitting(absl::int128 number) { return number >= INT64_MIN && number <= UINT64_MAX ? Whole(number) : Whole(); }

Whole whole_product(Whole left, Whole right) {
  if (!left || !right) return {};
  const bool is_huge = std::max(*left, -*left) > UINT32_MAX && std::max(*right, -*right) > UINT32_MAX;
  return is_huge ? Whole() : fitting(*left * *right);
}

Whole whole_power(Whole base, absl::int128 exponent) {
  if (exponent < 0) return {};
  Whole power = 1;
  for (auto bits = static_cast<uint64_t>(exponent); bits > 0; bits /= 2) {
    if (bits % 2 == 1) power = whole_product(power, base);
    base = whole_product(base, base);
  }
  return power;
}

Whole calculate_whole(absl::int128 left, Arithmetic operation, absl::int128 right) {
  if (operation == Arithmetic::kAdd) return fitting(left + right);
  return operation == Arithmetic::kMultiply ? whole_product(left, right) : whole_power(left, right);
}

double calculate_real(double left, Arithmetic operation, double right) {
  if (!std::isfinite(left) || !std::isfinite(right)) return NAN;
  if (operation == Arithmetic::kAdd) return left + right;
  return operation == Arithmetic::kMultiply ? left * right : real_power(left, right);
}

}  // namespace

Number Number::of(std::string_view text) {
  if (const std::optional<int64_t> integer = parse_integer(text)) return {integer, static_cast<double>(*integer)};
  uint64_t large = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), large);
  if (error == std::errc() && end == text.data() + text.size()) return {large, static_cast<double>(large)};
  return {std::nullopt, std::strtod(std::string(text).c_str(), nullptr)};
}

Result<std::string> calculate(const Number& left, Arithmetic operation, const Number& right) {
  if (left.whole && right.whole) {
    const Whole whole = calculate_whole(*left.whole, operation, *right.whole);
    const bool are_signed = left.as_int64() && right.as_int64();
    if (!whole || (are_signed && *whole > INT64_MAX)) return invalid_argument("numeric overflow");
    return *whole < 0 ? std::to_string(static_cast<int64_t>(*whole)) : std::to_string(static_cast<uint64_t>(*whole));
  }
  const double real = calculate_real(left.real, operation, right.real);
  if (std::isfinite(real)) return text_of_real(real);
  return invalid_argument("result is not a number");
}

std::string text_of_real(double number) {
  char buffer[32];
  const auto print = [&](std::chars_format format) {
    return std::string(buffer, std::to_chars(buffer, std::end(buffer), number, format).ptr);
  };
  if (number == 0 || (std::fabs(number) >= 1e-5 && std::fabs(number) < 1e16)) {
    const std::string text = print(std::chars_format::fixed);
    return text.find('.') == std::string::npos ? text + ".0" : text;
  }
  // to_chars() gives the exponent a sign and two digits.
  const std::string text = print(std::chars_format::scientific);
  const size_t sign = text.find('e') + 1;
  return text.substr(0, text[sign] == '-' ? sign + 1 : sign) + text.substr(text.find_first_not_of('0', sign + 1));
}

}  // namespace flux::types::json
