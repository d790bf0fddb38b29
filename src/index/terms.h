// A term is one value of one field. Terms have the order of their values, and none begins with another. They are
// stored, so nothing here may ever change (docs/formats/indexes.md).
//
//   term    the place of the field (1) | tag or number
//   tag     its bytes, with 00 FF for each 00 | 00 01
//   number  the double (8, big endian), with the sign bit inverted, and the other bits too if it is negative
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "api/index.h"

namespace flux::index {

// The term of a longer tag has only its beginning and a digest.
inline constexpr size_t kTagBytesMax = 256;
inline constexpr size_t kTagPrefixBytesMax = kTagBytesMax - 16;
inline constexpr size_t kTermBytesMax = 1 + 2 * kTagBytesMax + 2;

std::string tag_term(const api::IndexDefinition& index, size_t place, std::string_view tag);
// Returns the beginning of the terms of all tags with this prefix. REQUIRES: it has at most kTagPrefixBytesMax.
std::string tag_prefix(const api::IndexDefinition& index, size_t place, std::string_view prefix);
std::string number_term(size_t place, double number);
inline size_t place_of(std::string_view term) { return static_cast<unsigned char>(term.front()); }

// A decimal number, or "inf", with an optional sign.
std::optional<double> parse_number(std::string_view text);
// Makes the capitals of the Latin, Greek and Cyrillic alphabets small. The size stays.
std::string fold_case(std::string_view text);
std::string_view trim(std::string_view text);

}  // namespace flux::index
