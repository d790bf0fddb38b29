#include "kv/bits.h"

#include <algorithm>
#include <cstring>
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

BitSpan span_of(uint64_t bytes, const api::BitRange& range) {
  const int64_t unit = range.in_bits ? 1 : 8;
  const int64_t size = static_cast<int64_t>(bytes) * 8 / unit;
  const auto from_start = [size](int64_t at) { return std::max<int64_t>(at < 0 ? at + size : at, 0); };
  const int64_t first = from_start(range.first);
  const int64_t last = std::min(from_start(range.last.value_or(-1)), size - 1);
  if (first > last) return {};
  return {.at = static_cast<uint64_t>(first * unit), .end = static_cast<uint64_t>((last + 1) * unit)};
}

// Visits the stretches of a string that have bits of a span, with those bits counted from the stretch's `first_bit`.
void visit_span(const types::String& string, BitSpan span,
                absl::FunctionRef<bool(uint64_t first_bit, std::string_view bytes, BitSpan within)> visit) {
  string.visit(span.at / 8, (span.end + 7) / 8, [&](uint64_t offset, std::string_view bytes) {
    const uint64_t first = 8 * offset, at = std::max(span.at, first),
                   end = std::min(span.end, first + 8 * bytes.size());
    return at >= end || visit(first, bytes, {.at = at - first, .end = end - first});
  });
}

// The bytes that have the bits of a field.
struct Window {
  Window(const types::String& string, const api::BitField& field)
      : bytes(string.read(field.offset / 8, (field.offset % 8 + field.width + 7U) / 8)),
        first(field.offset % 8),
        end(first + field.width) {}
  int64_t number(bool is_signed) const {
    uint64_t bits = is_signed && bit_at(bytes, first) ? UINT64_MAX : 0;
    for (uint64_t at = first; at < end; ++at) bits = bits << 1 | (bit_at(bytes, at) ? 1U : 0U);
    return static_cast<int64_t>(bits);
  }
  void set(uint64_t bits) {
    bytes.resize((end + 7) / 8);
    for (uint64_t at = end; at-- > first; bits >>= 1) {
      if (bit_at(bytes, at) != ((bits & 1) != 0)) bytes[at / 8] = static_cast<char>(bytes[at / 8] ^ (0x80 >> at % 8));
    }
  }
  std::string bytes;
  uint64_t first, end;
};

[[gnu::always_inline]] inline int64_t count_ones_of(std::string_view words) {
  int64_t count = 0;
#pragma GCC unroll 4
  for (size_t at = 0; at < words.size(); at += 8) count += __builtin_popcountll(get_fixed_at<uint64_t>(&words[at]));
  return count;
}

// Both REQUIRE whole words. The first processors of x86-64 lack the instruction, so a build cannot assume it.
#ifdef __x86_64__
[[gnu::target("popcnt")]] int64_t count_ones_by_instruction(std::string_view words) { return count_ones_of(words); }
int64_t count_ones(std::string_view words) {
  return __builtin_cpu_supports("popcnt") ? count_ones_by_instruction(words) : count_ones_of(words);
}
#else
int64_t count_ones(std::string_view words) { return count_ones_of(words); }
#endif

// Replaces the first bytes of `into` by `function` of them and those of `other`.
void combine_words(std::span<char> into, std::string_view other, auto function) {
  using Words [[gnu::vector_size(16)]] = uint64_t;  // all processors of x86-64 and ARM64 have such registers
  size_t at = 0;
#pragma GCC unroll 4
  for (Words ours, theirs; at + sizeof(Words) <= other.size(); at += sizeof(Words)) {
    std::memcpy(&ours, &into[at], sizeof(Words));
    std::memcpy(&theirs, &other[at], sizeof(Words));
    ours = function(ours, theirs);
    std::memcpy(&into[at], &ours, sizeof(Words));
  }
  for (; at < other.size(); ++at) into[at] = static_cast<char>(function(into[at], other[at]));
}

}  // namespace

int64_t count_bits(const types::String& string, const api::BitRange& range) {
  if (range.first < 0 && range.last && range.first > *range.last) return 0;
  int64_t count = 0;
  visit_span(string, span_of(string.size(), range), [&](uint64_t, std::string_view bytes, BitSpan span) {
    while (span.at < span.end) {
      if (span.is_at_word()) {
        const std::string_view words = bytes.substr(span.at / 8, (span.end - span.at) / 64 * 8);
        count += count_ones(words);
        span.at += 8 * words.size();
      } else {
        count += bit_at(bytes, span.at++) ? 1 : 0;
      }
    }
    return true;
  });
  return count;
}

int64_t find_bit(const types::String& string, const api::BitRange& range) {
  const BitSpan all = span_of(string.size(), range);
  if (all.at == all.end) return -1;
  const uint64_t without = range.bit ? 0 : UINT64_MAX;
  uint64_t next = all.at;  // no earlier bit is the wanted one
  bool is_found = false;
  visit_span(string, all, [&](uint64_t first_bit, std::string_view bytes, BitSpan span) {
    if (!range.bit && first_bit > next) return false;  // zeros lie between the stretches
    while (span.at < span.end && bit_at(bytes, span.at) != range.bit) {
      span.at += span.is_at_word() && get_fixed_at<uint64_t>(&bytes[span.at / 8]) == without ? 64U : 1U;
    }
    next = first_bit + span.at;
    is_found = span.at < span.end;
    return !is_found;
  });
  // A range without an end includes the zeros after the string.
  return is_found || (!range.bit && (next < all.end || !range.last)) ? static_cast<int64_t>(next) : -1;
}

Result<api::BitFields> read_bit_fields(std::string_view bytes) {
  const auto is_possible = [](const api::BitField& field) {
    return field.width >= 1 && field.width <= (field.is_signed ? 64 : 63);
  };
  Result<api::BitFields> fields = read_fields<api::BitFields>(bytes, "operations on bits");
  if (fields.ok() && fields->size() <= api::kBitFieldsMax && std::all_of(fields->begin(), fields->end(), is_possible))
    return fields;
  return invalid_argument("the operations on bits are malformed or too many");
}

uint64_t size_for(const api::BitFields& fields) {
  uint64_t size = 0;
  for (const api::BitField& field : fields) {
    if (field.action != api::BitField::Action::kGet)
      size = std::max(size, (uint64_t{field.offset} + field.width + 7) / 8);
  }
  return size;
}

int64_t get_bit_field(const types::String& string, const api::BitField& field) {
  return Window(string, field).number(field.is_signed);
}

std::optional<int64_t> run_bit_field(types::String& string, const api::BitField& field, bool& has_changed) {
  using Action = api::BitField::Action;
  using Overflow = api::BitField::Overflow;
  Window window(string, field);
  const int64_t old = window.number(field.is_signed);
  if (field.action == Action::kGet) return old;
  WideInteger wanted = field.operand;
  if (field.action == Action::kAdd) wanted += old;
  // As in Redis, a negative number is too large for an unsigned field.
  if (field.action == Action::kSet && !field.is_signed) wanted = static_cast<uint64_t>(field.operand);
  const WideInteger numbers = WideInteger{1} << field.width;
  const WideInteger least = field.is_signed ? -numbers / 2 : 0;
  const WideInteger nearest = std::clamp(wanted, least, least + numbers - 1);
  if (nearest != wanted && field.overflow == Overflow::kFail) return std::nullopt;
  window.set(static_cast<uint64_t>(field.overflow == Overflow::kSaturate ? nearest : wanted));
  const int64_t now = window.number(field.is_signed);
  if (now != old) string.write(field.offset / 8, window.bytes), has_changed = true;
  return field.action == Action::kAdd ? now : old;
}

void combine_bits(types::Context& context, api::CombineBits::Operation operation, std::string& sum,
                  std::string_view value) {
  using Operation = api::CombineBits::Operation;
  constexpr size_t kPieceBytes = 256_KiB;
  types::grow_with_zeros(context, sum, value.size());
  if (!context.ok()) return;
  const size_t end = operation == Operation::kAnd ? sum.size() : value.size();
  for (size_t at = 0; at < end; at += kPieceBytes) {
    const std::span<char> into = std::span(sum).subspan(at, std::min(kPieceBytes, end - at));
    const std::string_view piece = value.substr(std::min(at, value.size()), into.size());
    switch (operation) {
      case Operation::kAnd:
        combine_words(into, piece, std::bit_and<>());
        std::ranges::fill(into.subspan(piece.size()), '\0');
        break;
      case Operation::kOr:
        combine_words(into, piece, std::bit_or<>());
        break;
      case Operation::kXor:
        combine_words(into, piece, std::bit_xor<>());
        break;
      case Operation::kNot:
        combine_words(into, piece, [](auto, auto bits) { return ~bits; });
        break;
    }
    context.count(into.size() / types::WorkMeter::kStepBytes);
  }
}

}  // namespace flux::kv
