#include "kv/bits.h"

#include <algorithm>
#include <bit>
#include <functional>

#include "api/limits.h"

namespace flux::kv {
namespace {

// Holds the sum of any two numbers of 64 bits.
__extension__ using WideInteger = __int128;

bool bit_at(std::string_view value, uint64_t at) {
  return at / 8 < value.size() && (static_cast<uint8_t>(value[at / 8]) & (0x80U >> at % 8)) != 0;
}

// The bits [at, end) of a string.
struct BitSpan {
  uint64_t at = 0;
  uint64_t end = 0;
  bool is_at_word() const { return at % 8 == 0 && at + 64 <= end; }
};

BitSpan span_of(std::string_view value, const api::BitRange& range) {
  const int64_t unit = range.in_bits ? 1 : 8;
  const int64_t size = static_cast<int64_t>(value.size()) * 8 / unit;
  const auto from_start = [size](int64_t at) { return std::max<int64_t>(at < 0 ? at + size : at, 0); };
  const int64_t first = from_start(range.first);
  const int64_t last = std::min(from_start(range.last.value_or(-1)), size - 1);
  if (first > last) return {};
  return {.at = static_cast<uint64_t>(first * unit), .end = static_cast<uint64_t>((last + 1) * unit)};
}

}  // namespace

int64_t count_bits(std::string_view value, const api::BitRange& range) {
  if (range.first < 0 && range.last && range.first > *range.last) return 0;
  int64_t count = 0;
  for (BitSpan span = span_of(value, range); span.at < span.end;) {
    if (span.is_at_word()) {
      count += std::popcount(get_fixed_at<uint64_t>(&value[span.at / 8]));
      span.at += 64;
    } else {
      count += bit_at(value, span.at++) ? 1 : 0;
    }
  }
  return count;
}

int64_t find_bit(std::string_view value, const api::BitRange& range) {
  BitSpan span = span_of(value, range);
  if (span.at == span.end) return -1;
  const uint64_t without = range.bit ? 0 : UINT64_MAX;
  while (span.at < span.end) {
    if (bit_at(value, span.at) == range.bit) return static_cast<int64_t>(span.at);
    span.at += span.is_at_word() && get_fixed_at<uint64_t>(&value[span.at / 8]) == without ? 64U : 1U;
  }
  // A range without an end includes the zeros after the string.
  return range.bit || range.last ? -1 : static_cast<int64_t>(span.end);
}

Result<api::BitFields> read_bit_fields(std::string_view bytes) {
  const auto is_possible = [](const api::BitField& field) {
    return field.width >= 1 && field.width <= (field.is_signed ? 64 : 63);
  };
  Result<api::BitFields> fields = read_fields<api::BitFields>(bytes, "operations on bits");
  if (fields.ok() && fields->size() <= api::kFieldsPerCommandMax &&
      std::all_of(fields->begin(), fields->end(), is_possible))
    return fields;
  return invalid_argument("the operations on bits are malformed or too many");
}

int64_t get_bit_field(std::string_view value, const api::BitField& field) {
  uint64_t number = field.is_signed && bit_at(value, field.offset) ? UINT64_MAX : 0;
  for (uint64_t i = 0; i < field.width; ++i) number = number << 1 | (bit_at(value, field.offset + i) ? 1U : 0U);
  return static_cast<int64_t>(number);
}

std::optional<int64_t> run_bit_field(std::string& value, const api::BitField& field) {
  using Action = api::BitField::Action;
  using Overflow = api::BitField::Overflow;
  const int64_t old = get_bit_field(value, field);
  if (field.action == Action::kGet) return old;
  WideInteger wanted = field.operand;
  if (field.action == Action::kAdd) wanted += old;
  // As in Redis, a negative number is too large for an unsigned field.
  if (field.action == Action::kSet && !field.is_signed) wanted = static_cast<uint64_t>(field.operand);
  const WideInteger numbers = WideInteger{1} << field.width;
  const WideInteger least = field.is_signed ? -numbers / 2 : 0;
  const WideInteger nearest = std::clamp(wanted, least, least + numbers - 1);
  if (nearest != wanted && field.overflow == Overflow::kFail) return std::nullopt;
  auto bits = static_cast<uint64_t>(field.overflow == Overflow::kSaturate ? nearest : wanted);
  for (uint64_t at = uint64_t{field.offset} + field.width; at-- > field.offset; bits >>= 1) {
    if (bit_at(value, at) != ((bits & 1) != 0)) value[at / 8] = static_cast<char>(value[at / 8] ^ (0x80 >> at % 8));
  }
  return field.action == Action::kAdd ? get_bit_field(value, field) : old;
}

void combine_bits(api::CombineBits::Operation operation, std::string& sum, std::string_view value) {
  using Operation = api::CombineBits::Operation;
  sum.resize(std::max(sum.size(), value.size()));
  const auto with = [&](auto function) {
    return std::transform(value.begin(), value.end(), sum.begin(), sum.begin(), function);
  };
  switch (operation) {
    case Operation::kAnd:
      std::fill(with(std::bit_and<char>()), sum.end(), '\0');
      break;
    case Operation::kOr:
      with(std::bit_or<char>());
      break;
    case Operation::kXor:
      with(std::bit_xor<char>());
      break;
    case Operation::kNot:
      with([](char byte, char) { return static_cast<char>(~byte); });
      break;
  }
}

}  // namespace flux::kv
