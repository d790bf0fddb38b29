#include "index/terms.h"

#include <fmt/core.h>

#include <bit>
#include <charconv>
#include <cmath>

#include "base/text.h"
#include "types/xxh3.h"

namespace flux::index {
namespace {

// Every `step`th code point from `first` on is a capital.
struct Capitals {
  uint32_t first;
  uint32_t last;
  uint32_t step;
  int to_small;
};
constexpr Capitals kCapitals[] = {
    {0xC0, 0xD6, 1, 32},   {0xD8, 0xDE, 1, 32},     {0x100, 0x12E, 2, 1},  {0x132, 0x136, 2, 1},  {0x139, 0x147, 2, 1},
    {0x14A, 0x176, 2, 1},  {0x178, 0x178, 1, -121}, {0x179, 0x17D, 2, 1},  {0x218, 0x21A, 2, 1},  {0x386, 0x386, 1, 38},
    {0x388, 0x38A, 1, 37}, {0x38C, 0x38C, 1, 64},   {0x38E, 0x38F, 1, 63}, {0x391, 0x3A1, 1, 32}, {0x3A3, 0x3AB, 1, 32},
    {0x3C2, 0x3C2, 1, 1},  {0x400, 0x40F, 1, 80},   {0x410, 0x42F, 1, 32}, {0x490, 0x4BE, 2, 1}};

std::string escaped_term(size_t place, std::string_view bytes) {
  std::string term(1, static_cast<char>(place));
  for (const char byte : bytes) {
    term += byte;
    if (byte == '\0') term += '\xFF';
  }
  return term;
}

std::string in_case_of(const api::IndexField& field, std::string_view tag) {
  return field.is_case_sensitive ? std::string(tag) : fold_case(tag);
}

}  // namespace

std::string tag_term(const api::IndexDefinition& index, size_t place, std::string_view tag) {
  std::string bytes = in_case_of(index.schema[place], tag);
  if (bytes.size() > kTagBytesMax)
    bytes.replace(kTagPrefixBytesMax, std::string::npos, fmt::format("{:016x}", types::xxh3(bytes)));
  return escaped_term(place, bytes).append("\0\1", 2);
}

std::string tag_prefix(const api::IndexDefinition& index, size_t place, std::string_view prefix) {
  return escaped_term(place, in_case_of(index.schema[place], prefix));
}

std::string number_term(size_t place, double number) {
  const auto bits = std::bit_cast<uint64_t>(number == 0 ? 0.0 : number);
  const uint64_t ordered = bits >> 63 != 0 ? ~bits : bits | uint64_t{1} << 63;
  std::string term(1, static_cast<char>(place));
  for (int shift = 56; shift >= 0; shift -= 8) term += static_cast<char>(ordered >> shift);
  return term;
}

std::optional<double> parse_number(std::string_view text) {
  if (text.starts_with('+') && !text.starts_with("+-")) text.remove_prefix(1);
  double number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (error != std::errc() || end != text.data() + text.size() || std::isnan(number)) return std::nullopt;
  return number;
}

std::string fold_case(std::string_view text) {
  std::string folded = lower(text);
  for (size_t at = 0; at + 1 < folded.size(); ++at) {
    const uint32_t first = static_cast<unsigned char>(folded[at]), second = static_cast<unsigned char>(folded[at + 1]);
    if (first >> 5 != 6 || second >> 6 != 2) continue;
    const uint32_t code = (first & 0x1F) << 6 | (second & 0x3F);
    for (const Capitals& row : kCapitals) {
      if (code < row.first || code > row.last || (code - row.first) % row.step != 0) continue;
      const int small = static_cast<int>(code) + row.to_small;
      folded[at] = static_cast<char>(0xC0 | small >> 6);
      folded[at + 1] = static_cast<char>(0x80 | (small & 0x3F));
    }
  }
  return folded;
}

std::string_view trim(std::string_view text) {
  constexpr std::string_view kSpaces = " \t\r\n";
  text.remove_prefix(std::min(text.find_first_not_of(kSpaces), text.size()));
  return text.substr(0, text.find_last_not_of(kSpaces) + 1);
}

}  // namespace flux::index
