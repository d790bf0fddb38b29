// A term is one value of one field. Terms have the order of their values, and none begins with another. They are
// stored, so nothing here may ever change (docs/formats/indexes.md).
//
//   term    the place of the field (1) | tag or number
//   tag     its bytes, with 00 FF for each 00 | 00 01
//   number  the double (8, big endian), with the sign bit inverted, and the other bits too if it is negative
//   mark    the place of the field + its Mark (1)
#pragma once

#include <absl/functional/function_ref.h>

#include <optional>
#include <string>
#include <string_view>

#include "api/index.h"

namespace flux::index {

// In a row, the term of a longer tag has only its beginning and a digest.
inline constexpr size_t kTagBytesMax = 256;
inline constexpr size_t kTagPrefixBytesMax = kTagBytesMax - 16;
inline constexpr size_t kTermBytesMax = 1 + 2 * kTagBytesMax + 2;

std::string tag_term(const api::IndexDefinition& index, size_t place, std::string_view tag);
// Returns the beginning of the terms of all tags with this prefix. REQUIRES: it has at most kTagPrefixBytesMax,
// or the index is derived.
std::string tag_prefix(const api::IndexDefinition& index, size_t place, std::string_view prefix);
// Whether the term of a tag in a row may lack the end of the tag.
inline bool may_be_cut(std::string_view term) { return term.size() >= kTagPrefixBytesMax + 16 + 3; }
// The term of exactly these bytes.
std::string bytes_term(size_t place, std::string_view bytes);
std::string number_term(size_t place, double number);
// Bits that have the order of the numbers.
uint64_t ordered_bits(double number);
// Passes the trimmed tags of a text to `take`, until it returns false.
void split_tags(const api::IndexField& field, std::string_view text, absl::FunctionRef<bool(std::string_view)> take);
// Marks are the terms of a field with `indexes_missing`. The field is missing from a row that has the first mark, and
// not the second one. So a field of a hash is missing as soon as its deadline has passed.
enum class Mark : uint8_t {
  kMayBeMissing = 0x80,   // the key lacks the field, or the field has a deadline
  kNotYetMissing = 0xC0,  // it has the deadline of the field
};
static_assert(api::kIndexFieldsMax < 0x3F, "each mark has its own byte, below FF");
inline std::string mark_term(size_t place, Mark mark) {
  return std::string(1, static_cast<char>(place + static_cast<size_t>(mark)));
}
// The place of a mark is beyond all fields.
inline size_t place_of(std::string_view term) { return static_cast<unsigned char>(term.front()); }

// A decimal number, or "inf", with an optional sign.
std::optional<double> parse_number(std::string_view text);
// Makes the capitals of the Latin, Greek and Cyrillic alphabets small. The size stays.
std::string fold_case(std::string_view text);
std::string_view trim(std::string_view text);

}  // namespace flux::index
