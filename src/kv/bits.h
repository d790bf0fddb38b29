// Strings as arrays of bits, with the rules of Redis. Bits after the end of a string read as 0.
#pragma once

#include <string>
#include <string_view>

#include "api/command.h"
#include "api/elements.h"
#include "types/byte_string.h"

namespace flux::kv {

// BITCOUNT.
int64_t count_bits(const types::String& string, const api::BitRange& range);
// BITPOS. Returns -1 if the range has no such bit.
int64_t find_bit(const types::String& string, const api::BitRange& range);

// kInvalidArgument if the bytes are malformed, or a width is not possible.
Result<api::BitFields> read_bit_fields(std::string_view bytes);
// The bytes that a string needs for the fields that may change.
uint64_t size_for(const api::BitFields& fields);
int64_t get_bit_field(const types::String& string, const api::BitField& field);
// Carries out the field's action, and sets `has_changed` if a bit changes. Returns the old number, for kAdd the new
// one, or nothing if an overflow made the action fail. REQUIRES: the string has all bits that the action may change.
std::optional<int64_t> run_bit_field(types::String& string, const api::BitField& field, bool& has_changed);

// Combines `sum` with one more string; kNot replaces it. The shorter string is filled with zeros.
void combine_bits(types::Context& context, api::CombineBits::Operation operation, std::string& sum,
                  std::string_view value);

}  // namespace flux::kv
