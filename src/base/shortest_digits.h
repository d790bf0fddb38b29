// Prints a double as Valkey and Redis do since release 7.2.
#pragma once

#include <charconv>
#include <cmath>
#include <cstdint>
#include <cstdlib>
#include <iterator>
#include <string>
#include <string_view>

namespace flux {

// Returns the fewest digits that read back as the number, such as "0.1" or "1.5e-6"; or "inf", "-inf" or "nan". An
// integer up to 2^62 has all its digits, and zero has no sign.
inline std::string shortest_digits(double number) {
  if (std::isnan(number)) return "nan";
  if (std::isinf(number)) return number < 0 ? "-inf" : "inf";
  if (std::fabs(number) <= 0x1p62 && std::trunc(number) == number) return std::to_string(static_cast<int64_t>(number));
  char buffer[32] = {};
  const std::string_view scientific(
      buffer, std::to_chars(buffer, std::end(buffer), std::fabs(number), std::chars_format::scientific).ptr);
  const size_t mark = scientific.find('e');
  const long exponent = std::strtol(&buffer[mark + 1], nullptr, 10);
  std::string digits(scientific.substr(0, mark));
  std::erase(digits, '.');
  const long decimals = std::ssize(digits) - 1 - exponent;  // negative: zeros follow the digits
  const bool is_plain = decimals <= 0 ? decimals >= -7 : decimals < 7 || std::labs(exponent) < 4;
  if (!is_plain) {
    digits.assign(scientific.substr(0, mark + 2)).append(std::to_string(std::labs(exponent)));
  } else if (decimals <= 0) {
    digits.append(static_cast<size_t>(-decimals), '0');
  } else {
    if (exponent < 0) digits.insert(0, static_cast<size_t>(-exponent), '0');
    digits.insert(digits.size() - static_cast<size_t>(decimals), 1, '.');
  }
  return number < 0 ? '-' + digits : digits;
}

}  // namespace flux
