#include "rdb/encoding.h"

#include <isa-l/crc64.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cstring>
#include <optional>

namespace flux::rdb {
namespace {

constexpr uint8_t kPackEnd = 0xFF;
constexpr uint16_t kPackCountUnknown = 0xFFFF;

int64_t sign_extended(uint64_t number, unsigned bits) {
  return static_cast<int64_t>(number << (64 - bits)) >> (64 - bits);
}

// Reads a signed little-endian integer.
int64_t read_signed(Decoder& in, unsigned bytes) {
  uint64_t number = 0;
  for (unsigned i = 0; i < bytes; ++i) number |= uint64_t{in.u8()} << 8 * i;
  return sign_extended(number, 8 * bytes);
}

using Digits = std::array<char, 20>;
std::string_view decimal(int64_t number, Digits& digits) {
  return {digits.data(), std::to_chars(digits.data(), digits.data() + digits.size(), number).ptr};
}

constexpr uint8_t kCompressed = 0xC3;
// Three bytes of LZF stand for at most 264.
constexpr uint64_t kExpansionFactorMax = 88;

// Returns whether the LZF fills `out` exactly. A control byte below 32 is followed by that many bytes and one more. Any
// other begins the length and the distance of bytes to repeat. A library would be one more that clients must link.
bool expand_lzf(std::string_view compressed, std::string& out) {
  Decoder in(compressed);
  size_t at = 0;
  while (in.remaining() != 0) {
    const size_t control = in.u8();
    if (control < 32) {
      const std::string_view bytes = in.raw(control + 1);
      if (!in.ok() || bytes.size() > out.size() - at) return false;
      std::memcpy(out.data() + at, bytes.data(), bytes.size());
      at += bytes.size();
      continue;
    }
    const size_t size = (control >> 5) + (control >> 5 == 7 ? in.u8() : 0U) + 2;
    const size_t distance = ((control & 31) << 8 | in.u8()) + 1;
    if (!in.ok() || distance > at || size > out.size() - at) return false;
    for (const size_t end = at + size; at < end; ++at) out[at] = out[at - distance];  // they may overlap
  }
  return at == out.size();
}

bool is_integer_string(uint8_t first_byte) { return first_byte >= 0xC0 && first_byte <= 0xC2; }

std::string_view read_listpack_entry(Decoder& in, Digits& digits) {
  const unsigned first = in.u8();
  if (first < 0x80) return decimal(first, digits);
  if (first < 0xC0) return in.raw(first & 0x3F);
  if (first < 0xE0) return decimal(sign_extended((first & 0x1F) << 8 | in.u8(), 13), digits);
  if (first < 0xF0) return in.raw((first & 0x0F) << 8 | in.u8());
  if (first == 0xF0) return in.raw(in.u32());
  if (first > 0xF4) in.fail();
  return decimal(read_signed(in, first < 0xF4 ? first - 0xF1 + 2 : 8), digits);
}

// The bytes that follow a listpack's entry of this size.
unsigned listpack_trailer_bytes(size_t size) {
  return size <= 127 ? 1 : size < 16'383 ? 2 : size < 2'097'151 ? 3 : size < 268'435'455 ? 4 : 5;
}

std::string_view read_ziplist_entry(Decoder& in, Digits& digits) {
  const unsigned first = in.u8();
  if (first < 0x40) return in.raw(first);
  if (first < 0x80) return in.raw((first & 0x3F) << 8 | in.u8());
  if (first == 0x80) return in.raw(__builtin_bswap32(in.u32()));
  if (first >= 0xF1 && first <= 0xFD) return decimal(first - 0xF1, digits);
  if (first == 0xFE) return decimal(read_signed(in, 1), digits);
  if (first == 0xC0) return decimal(read_signed(in, 2), digits);
  if (first == 0xF0) return decimal(read_signed(in, 3), digits);
  if (first == 0xD0) return decimal(read_signed(in, 4), digits);
  if (first != 0xE0) in.fail();
  return decimal(read_signed(in, 8), digits);
}

bool ends_pack(Decoder& in, uint16_t stated_count, size_t count) {
  return in.u8() == kPackEnd && in.done() && (stated_count == kPackCountUnknown || stated_count == count);
}

}  // namespace

// ISA-L inverts the value at both ends, and Redis does not.
uint64_t crc64(std::string_view bytes, uint64_t crc) {
  return ~crc64_jones_refl(~crc, reinterpret_cast<const unsigned char*>(bytes.data()), bytes.size());
}

void write_length(Encoder& out, uint64_t length) {
  if (length < 1 << 6) return out.u8(static_cast<uint8_t>(length));
  if (length < 1 << 14) return out.u16(__builtin_bswap16(static_cast<uint16_t>(length | 0x4000)));
  out.u8(length <= UINT32_MAX ? 0x80 : 0x81);
  if (length <= UINT32_MAX) return out.u32(__builtin_bswap32(static_cast<uint32_t>(length)));
  out.u64(__builtin_bswap64(length));
}

void write_string(Encoder& out, std::string_view text) {
  write_length(out, text.size());
  out.raw(text);
}

uint64_t Input::length_after(uint64_t first_byte) {
  if (first_byte < 0x40) return first_byte;
  if (first_byte < 0x80) return (first_byte & 0x3F) << 8 | u8();
  if (first_byte == 0x80) return __builtin_bswap32(u32());
  if (first_byte != 0x81) fail();
  return __builtin_bswap64(u64());
}

std::string_view Input::string(std::string& buffer) {
  const uint8_t first = u8();
  if (is_integer_string(first)) return buffer = std::to_string(read_signed(*this, 1U << (first - 0xC0)));
  if (first != kCompressed) return raw(length_after(first));
  const uint64_t compressed_size = length();
  const uint64_t size = length();
  const std::string_view compressed = raw(compressed_size);
  const uint64_t size_max = std::min({expansion_left_, kExpansionFactorMax * compressed.size(), uint64_t{UINT32_MAX}});
  if (size == 0 || size > size_max) return fail(), std::string_view();
  expansion_left_ -= size;
  buffer.resize(size);
  if (!expand_lzf(compressed, buffer)) return fail(), std::string_view();
  return buffer;
}

void Input::skip_string() {
  const uint8_t first = u8();
  const uint64_t size = is_integer_string(first) ? 1U << (first - 0xC0)
                        : first == kCompressed   ? length()
                                                 : length_after(first);
  if (first == kCompressed) length();
  raw(size);
}

void Input::skip_module_fields() {
  for (uint64_t kind = length(); kind != kEndOfFields; kind = length()) {
    if (kind == 1 || kind == 2) length();
    if (kind == 3 || kind == 4) raw(kind == 3 ? sizeof(float) : sizeof(double));
    if (kind == kStringField) skip_string();
    if (kind > kStringField) fail();
  }
}

// Nine letters of six bits each come before a version of ten bits.
std::string module_type_name(uint64_t id) {
  constexpr std::string_view kLetters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
  std::string name;
  for (int shift = 58; shift >= 10; shift -= 6) name += kLetters[id >> shift & 63];
  return name;
}

bool read_listpack(std::string_view listpack, std::string& strings) {
  Decoder in(listpack);
  if (in.u32() != listpack.size()) return false;
  const uint16_t stated_count = in.u16();
  size_t count = 0;
  for (Digits digits; in.remaining() > 1; ++count) {
    const size_t left = in.remaining();
    Encoder(strings).bytes(read_listpack_entry(in, digits));
    in.raw(listpack_trailer_bytes(left - in.remaining()));
  }
  return ends_pack(in, stated_count, count);
}

bool read_ziplist(std::string_view ziplist, std::string& strings) {
  Decoder in(ziplist);
  if (in.u32() != ziplist.size() || in.u32() >= ziplist.size()) return false;
  const uint16_t stated_count = in.u16();
  size_t count = 0;
  Digits digits;
  for (size_t previous_size = 0; in.remaining() > 1; ++count) {
    const size_t left = in.remaining();
    const uint32_t first = in.u8();
    if (first == kPackEnd || (first == 0xFE ? in.u32() : first) != previous_size) return false;
    Encoder(strings).bytes(read_ziplist_entry(in, digits));
    previous_size = left - in.remaining();
  }
  return ends_pack(in, stated_count, count);
}

bool read_intset(std::string_view intset, std::string& strings) {
  Decoder in(intset);
  const uint32_t width = in.u32();
  const uint64_t count = in.u32();
  if (!in.ok() || (width != 2 && width != 4 && width != 8) || count * width != in.remaining()) return false;
  for (std::optional<int64_t> previous; in.remaining() > 0;) {
    const int64_t number = read_signed(in, width);
    Encoder(strings).bytes(std::to_string(number));
    if (previous && number <= *previous) return false;
    previous = number;
  }
  return true;
}

bool read_zipmap(std::string_view zipmap, std::string& strings) {
  Decoder in(zipmap);
  const auto read_size = [&in] {
    const uint32_t first = in.u8();
    if (first == kPackEnd) in.fail();
    return first == 0xFE ? in.u32() : first;
  };
  in.u8();  // the count is right only for small maps
  while (in.remaining() > 1) {
    Encoder(strings).bytes(in.raw(read_size()));
    const uint32_t size = read_size();
    const uint8_t free_bytes = in.u8();
    Encoder(strings).bytes(in.raw(size));
    in.raw(free_bytes);
  }
  return in.u8() == kPackEnd && in.done();
}

void ListpackWriter::add_string(std::string_view text) {
  const size_t begin = entries_.size();
  Encoder out(entries_);
  if (text.size() < 1 << 6) {
    out.u8(static_cast<uint8_t>(0x80 | text.size()));
  } else if (text.size() < 1 << 12) {
    out.u16(__builtin_bswap16(static_cast<uint16_t>(0xE000 | text.size())));
  } else {
    out.u8(0xF0);
    out.u32(static_cast<uint32_t>(text.size()));
  }
  out.raw(text);
  end_entry(begin);
}

void ListpackWriter::add_integer(int64_t number) {
  const size_t begin = entries_.size();
  Encoder out(entries_);
  if (number >= 0 && number < 0x80) {
    out.u8(static_cast<uint8_t>(number));
  } else if (number >= INT16_MIN && number <= INT16_MAX) {
    out.u8(0xF1);
    out.u16(static_cast<uint16_t>(number));
  } else {
    out.u8(0xF4);
    out.u64(static_cast<uint64_t>(number));
  }
  end_entry(begin);
}

void ListpackWriter::end_entry(size_t begin) {
  const size_t size = entries_.size() - begin;
  const unsigned groups = listpack_trailer_bytes(size);
  for (unsigned i = 0; i < groups; ++i) {
    Encoder(entries_).u8(static_cast<uint8_t>((size >> 7 * (groups - 1 - i) & 0x7F) | (i == 0 ? 0U : 0x80U)));
  }
  ++count_;
}

std::string ListpackWriter::finish() const {
  constexpr size_t kFrameBytes = 7;
  std::string listpack;
  Encoder out(listpack);
  out.u32(static_cast<uint32_t>(entries_.size() + kFrameBytes));
  out.u16(static_cast<uint16_t>(std::min<size_t>(count_, kPackCountUnknown)));
  out.raw(entries_);
  out.u8(kPackEnd);
  return listpack;
}

}  // namespace flux::rdb
