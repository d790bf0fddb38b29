#include "index/terms.h"

#include <fmt/core.h>

#include <algorithm>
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
// The simple mapping of Unicode 14 in U+00C0 to U+024F, U+0370 to U+052F and U+1E00 to U+1FFF, and the final sigma.
constexpr Capitals kCapitals[] = {
    {0xC0, 0xD6, 1, 32},      {0xD8, 0xDE, 1, 32},       {0x100, 0x12E, 2, 1},      {0x130, 0x130, 1, -199},
    {0x132, 0x136, 2, 1},     {0x139, 0x147, 2, 1},      {0x14A, 0x176, 2, 1},      {0x178, 0x178, 1, -121},
    {0x179, 0x17D, 2, 1},     {0x181, 0x181, 1, 210},    {0x182, 0x184, 2, 1},      {0x186, 0x186, 1, 206},
    {0x187, 0x187, 1, 1},     {0x189, 0x18A, 1, 205},    {0x18B, 0x18B, 1, 1},      {0x18E, 0x18E, 1, 79},
    {0x18F, 0x18F, 1, 202},   {0x190, 0x190, 1, 203},    {0x191, 0x191, 1, 1},      {0x193, 0x193, 1, 205},
    {0x194, 0x194, 1, 207},   {0x196, 0x196, 1, 211},    {0x197, 0x197, 1, 209},    {0x198, 0x198, 1, 1},
    {0x19C, 0x19C, 1, 211},   {0x19D, 0x19D, 1, 213},    {0x19F, 0x19F, 1, 214},    {0x1A0, 0x1A4, 2, 1},
    {0x1A6, 0x1A6, 1, 218},   {0x1A7, 0x1A7, 1, 1},      {0x1A9, 0x1A9, 1, 218},    {0x1AC, 0x1AC, 1, 1},
    {0x1AE, 0x1AE, 1, 218},   {0x1AF, 0x1AF, 1, 1},      {0x1B1, 0x1B2, 1, 217},    {0x1B3, 0x1B5, 2, 1},
    {0x1B7, 0x1B7, 1, 219},   {0x1B8, 0x1B8, 1, 1},      {0x1BC, 0x1BC, 1, 1},      {0x1C4, 0x1C4, 1, 2},
    {0x1C5, 0x1C5, 1, 1},     {0x1C7, 0x1C7, 1, 2},      {0x1C8, 0x1C8, 1, 1},      {0x1CA, 0x1CA, 1, 2},
    {0x1CB, 0x1DB, 2, 1},     {0x1DE, 0x1EE, 2, 1},      {0x1F1, 0x1F1, 1, 2},      {0x1F2, 0x1F4, 2, 1},
    {0x1F6, 0x1F6, 1, -97},   {0x1F7, 0x1F7, 1, -56},    {0x1F8, 0x21E, 2, 1},      {0x220, 0x220, 1, -130},
    {0x222, 0x232, 2, 1},     {0x23A, 0x23A, 1, 10795},  {0x23B, 0x23B, 1, 1},      {0x23D, 0x23D, 1, -163},
    {0x23E, 0x23E, 1, 10792}, {0x241, 0x241, 1, 1},      {0x243, 0x243, 1, -195},   {0x244, 0x244, 1, 69},
    {0x245, 0x245, 1, 71},    {0x246, 0x24E, 2, 1},      {0x370, 0x372, 2, 1},      {0x376, 0x376, 1, 1},
    {0x37F, 0x37F, 1, 116},   {0x386, 0x386, 1, 38},     {0x388, 0x38A, 1, 37},     {0x38C, 0x38C, 1, 64},
    {0x38E, 0x38F, 1, 63},    {0x391, 0x3A1, 1, 32},     {0x3A3, 0x3AB, 1, 32},     {0x3C2, 0x3C2, 1, 1},
    {0x3CF, 0x3CF, 1, 8},     {0x3D8, 0x3EE, 2, 1},      {0x3F4, 0x3F4, 1, -60},    {0x3F7, 0x3F7, 1, 1},
    {0x3F9, 0x3F9, 1, -7},    {0x3FA, 0x3FA, 1, 1},      {0x3FD, 0x3FF, 1, -130},   {0x400, 0x40F, 1, 80},
    {0x410, 0x42F, 1, 32},    {0x460, 0x480, 2, 1},      {0x48A, 0x4BE, 2, 1},      {0x4C0, 0x4C0, 1, 15},
    {0x4C1, 0x4CD, 2, 1},     {0x4D0, 0x52E, 2, 1},      {0x1E00, 0x1E94, 2, 1},    {0x1E9E, 0x1E9E, 1, -7615},
    {0x1EA0, 0x1EFE, 2, 1},   {0x1F08, 0x1F0F, 1, -8},   {0x1F18, 0x1F1D, 1, -8},   {0x1F28, 0x1F2F, 1, -8},
    {0x1F38, 0x1F3F, 1, -8},  {0x1F48, 0x1F4D, 1, -8},   {0x1F59, 0x1F5F, 2, -8},   {0x1F68, 0x1F6F, 1, -8},
    {0x1F88, 0x1F8F, 1, -8},  {0x1F98, 0x1F9F, 1, -8},   {0x1FA8, 0x1FAF, 1, -8},   {0x1FB8, 0x1FB9, 1, -8},
    {0x1FBA, 0x1FBB, 1, -74}, {0x1FBC, 0x1FBC, 1, -9},   {0x1FC8, 0x1FCB, 1, -86},  {0x1FCC, 0x1FCC, 1, -9},
    {0x1FD8, 0x1FD9, 1, -8},  {0x1FDA, 0x1FDB, 1, -100}, {0x1FE8, 0x1FE9, 1, -8},   {0x1FEA, 0x1FEB, 1, -112},
    {0x1FEC, 0x1FEC, 1, -7},  {0x1FF8, 0x1FF9, 1, -128}, {0x1FFA, 0x1FFB, 1, -126}, {0x1FFC, 0x1FFC, 1, -9}};

// A sequence of two or three bytes at the front of a text.
struct Letter {
  uint32_t code = 0;
  size_t bytes = 1;  // 1: there is none
};
Letter first_letter(std::string_view text) {
  const uint32_t first = static_cast<unsigned char>(text.front());
  const size_t bytes = first >> 5 == 6 ? 2 : 3;
  if ((first >> 5 != 6 && first != 0xE1) || text.size() < bytes) return {};
  uint32_t code = first & 0x1F;
  for (const char byte : text.substr(1, bytes - 1)) {
    if ((byte & 0xC0) != 0x80) return {};
    code = code << 6 | static_cast<uint32_t>(byte & 0x3F);
  }
  return {code, bytes};
}

void append_letter(std::string& text, int code) {
  if (code < 0x80) return text.push_back(static_cast<char>(code));
  if (code >= 0x800) text += static_cast<char>(0xE0 | code >> 12);
  text += static_cast<char>(code >= 0x800 ? 0x80 | (code >> 6 & 0x3F) : 0xC0 | code >> 6);
  text += static_cast<char>(0x80 | (code & 0x3F));
}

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
  if (bytes.size() > kTagBytesMax && !index.is_derived())
    bytes.replace(kTagPrefixBytesMax, std::string::npos, fmt::format("{:016x}", types::xxh3(bytes)));
  return bytes_term(place, bytes);
}

std::string bytes_term(size_t place, std::string_view bytes) { return escaped_term(place, bytes).append("\0\1", 2); }

std::string tag_prefix(const api::IndexDefinition& index, size_t place, std::string_view prefix) {
  return escaped_term(place, in_case_of(index.schema[place], prefix));
}

uint64_t ordered_bits(double number) {
  const auto bits = std::bit_cast<uint64_t>(number == 0 ? 0.0 : number);
  return bits >> 63 != 0 ? ~bits : bits | uint64_t{1} << 63;
}

std::string number_term(size_t place, double number) {
  const uint64_t ordered = ordered_bits(number);
  std::string term(1, static_cast<char>(place));
  for (int shift = 56; shift >= 0; shift -= 8) term += static_cast<char>(ordered >> shift);
  return term;
}

void split_tags(const api::IndexField& field, std::string_view text, absl::FunctionRef<bool(std::string_view)> take) {
  for (size_t at = 0; at <= text.size();) {
    const std::string_view piece = text.substr(at, text.find_first_of(field.separator, at) - at);
    at += piece.size() + 1;
    if ((field.indexes_empty || !trim(piece).empty()) && !take(trim(piece))) return;
  }
}

std::optional<double> parse_number(std::string_view text) {
  if (text.starts_with('+') && !text.starts_with("+-")) text.remove_prefix(1);
  double number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (error != std::errc() || end != text.data() + text.size() || std::isnan(number)) return std::nullopt;
  return number;
}

std::string fold_case(std::string_view text) {
  std::string ascii_folded = lower(text), folded;
  if (std::ranges::none_of(text, [](char byte) { return (byte & 0x80) != 0; })) return ascii_folded;
  for (std::string_view rest = ascii_folded; !rest.empty();) {
    const Letter letter = first_letter(rest);
    const Capitals* const row = std::ranges::lower_bound(kCapitals, letter.code, {}, &Capitals::last);
    if (row != std::end(kCapitals) && letter.code >= row->first && (letter.code - row->first) % row->step == 0) {
      append_letter(folded, static_cast<int>(letter.code) + row->to_small);
    } else {
      folded += rest.substr(0, letter.bytes);
    }
    rest.remove_prefix(letter.bytes);
  }
  return folded;
}

std::string_view trim(std::string_view text) {
  constexpr std::string_view kSpaces = " \t\r\n";
  text.remove_prefix(std::min(text.find_first_not_of(kSpaces), text.size()));
  return text.substr(0, text.find_last_not_of(kSpaces) + 1);
}

}  // namespace flux::index
