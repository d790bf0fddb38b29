#include "server/resp/dump_format.h"

#include <array>

#include "api/elements.h"
#include "api/limits.h"
#include "base/codec.h"

namespace flux::server::resp {
namespace {

constexpr uint16_t kRdbVersion = 10;     // Redis 7.0
constexpr uint16_t kRdbVersionMax = 12;  // Redis 7.4, in which these types are the same
constexpr uint8_t kRdbString = 0;
constexpr uint8_t kRdbHash = 4;
constexpr uint8_t kRdbListpackHash = 16;

uint64_t crc64(std::string_view bytes) {
  static constexpr std::array<uint64_t, 256> kTable = [] {
    constexpr uint64_t kReflectedPolynomial = 0x95AC9329AC4BC9B5;
    std::array<uint64_t, 256> table{};
    for (size_t i = 0; i < table.size(); ++i) {
      table[i] = i;
      for (int bit = 0; bit < 8; ++bit) table[i] = table[i] >> 1 ^ ((table[i] & 1) != 0 ? kReflectedPolynomial : 0);
    }
    return table;
  }();
  uint64_t crc = 0;
  for (const char byte : bytes) crc = kTable[(crc ^ static_cast<uint8_t>(byte)) & 0xFF] ^ crc >> 8;
  return crc;
}

void write_rdb_length(Encoder& out, size_t length) {
  if (length < 1 << 6) return out.u8(static_cast<uint8_t>(length));
  if (length < 1 << 14) return out.u16(__builtin_bswap16(static_cast<uint16_t>(length | 0x4000)));
  out.u8(0x80);
  out.u32(__builtin_bswap32(static_cast<uint32_t>(length)));
}

void write_rdb_string(Encoder& out, std::string_view text) {
  write_rdb_length(out, text.size());
  out.raw(text);
}

// `first` is the length's first byte, which has been read.
uint64_t read_rdb_length(Decoder& in, uint64_t first) {
  if (first < 0x40) return first;
  if (first < 0x80) return (first & 0x3F) << 8 | in.u8();
  if (first == 0x80) return __builtin_bswap32(in.u32());
  if (first != 0x81) in.fail();
  return __builtin_bswap64(in.u64());
}

std::string signed_text(uint64_t number, unsigned bits) {
  return std::to_string(static_cast<int64_t>(number << (64 - bits)) >> (64 - bits));
}

// Reads a signed little-endian integer.
std::string read_integer_text(Decoder& in, unsigned bytes) {
  uint64_t number = 0;
  for (unsigned i = 0; i < bytes; ++i) number |= uint64_t{in.u8()} << 8 * i;
  return signed_text(number, 8 * bytes);
}

// LZF has runs of literal bytes, and references to earlier output, which may overlap their own.
std::optional<std::string> expand_lzf(std::string_view compressed, uint64_t size) {
  if (size > api::kValueBytesMax) return std::nullopt;
  std::string out;
  Decoder in(compressed);
  while (in.remaining() > 0 && out.size() < size) {
    const size_t control = in.u8();
    size_t length = control >> 5;
    if (length == 0) {
      out.append(in.raw(control + 1));
      continue;
    }
    if (length == 7) length += in.u8();
    const size_t distance = ((control & 0x1F) << 8 | in.u8()) + 1;
    if (distance > out.size()) return std::nullopt;
    for (size_t i = 0; i < length + 2; ++i) out.push_back(out[out.size() - distance]);
  }
  if (!in.done() || out.size() != size) return std::nullopt;
  return out;
}

std::string read_rdb_string(Decoder& in) {
  const uint8_t first = in.u8();
  if (first >= 0xC0 && first <= 0xC2) return read_integer_text(in, 1U << (first - 0xC0));
  if (first != 0xC3) return std::string(in.raw(read_rdb_length(in, first)));
  const uint64_t compressed_size = read_rdb_length(in, in.u8());
  const uint64_t size = read_rdb_length(in, in.u8());
  std::optional<std::string> text = expand_lzf(in.raw(compressed_size), size);
  if (!text) in.fail();
  return std::move(text).value_or("");
}

std::string read_listpack_entry(Decoder& in) {
  const unsigned first = in.u8();
  if (first < 0x80) return std::to_string(first);
  if (first < 0xC0) return std::string(in.raw(first & 0x3F));
  if (first < 0xE0) return signed_text((first & 0x1F) << 8 | in.u8(), 13);
  if (first < 0xF0) return std::string(in.raw((first & 0x0F) << 8 | in.u8()));
  if (first == 0xF0) return std::string(in.raw(in.u32()));
  if (first > 0xF4) in.fail();
  return read_integer_text(in, first < 0xF4 ? first - 0xF1 + 2 : 8);
}

// listpack: its size (4) | a count (2) | entries, each followed by its size in groups of 7 bits | 0xFF
bool read_listpack(std::string_view listpack, std::string& strings) {
  Decoder in(listpack);
  if (in.u32() != listpack.size()) return false;
  in.u16();
  while (in.remaining() > 1 && strings.size() <= api::kAnswerBytesMax) {
    const size_t left = in.remaining();
    Encoder(strings).bytes(read_listpack_entry(in));
    const size_t size = left - in.remaining();
    in.raw(size <= 127 ? 1 : size < 16'383 ? 2 : size < 2'097'151 ? 3 : 4);
  }
  return in.u8() == 0xFF && in.done();
}

}  // namespace

Result<std::string> write_dump(api::ValueType type, std::string_view contents) {
  std::string payload;
  Encoder out(payload);
  if (type == api::ValueType::kString) {
    out.u8(kRdbString);
    write_rdb_string(out, contents);
  } else {
    FLUX_TRY(const auto strings, api::read_strings(contents));
    out.u8(kRdbHash);
    write_rdb_length(out, strings.size() / 2);
    for (const std::string_view each : strings) write_rdb_string(out, each);
  }
  out.u16(kRdbVersion);
  out.u64(crc64(payload));
  return payload;
}

std::optional<std::string_view> body_of_dump(std::string_view payload) {
  constexpr size_t kFooterBytes = 10;
  if (payload.size() < kFooterBytes) return std::nullopt;
  Decoder in(payload);
  const std::string_view body = in.raw(payload.size() - kFooterBytes);
  if (in.u16() > kRdbVersionMax || in.u64() != crc64(payload.substr(0, body.size() + 2))) return std::nullopt;
  return body;
}

std::optional<DumpedValue> read_dump_body(std::string_view body) {
  Decoder in(body);
  const uint8_t type = in.u8();
  DumpedValue value{.type = type == kRdbString ? api::ValueType::kString : api::ValueType::kHash};
  if (type == kRdbString) {
    value.contents = read_rdb_string(in);
  } else if (type == kRdbHash) {
    for (uint64_t left = read_rdb_length(in, in.u8()); left > 0 && in.ok(); --left) {
      Encoder(value.contents).bytes(read_rdb_string(in));
      Encoder(value.contents).bytes(read_rdb_string(in));
      if (value.contents.size() > api::kAnswerBytesMax) return std::nullopt;
    }
  } else if (type != kRdbListpackHash || !read_listpack(read_rdb_string(in), value.contents)) {
    return std::nullopt;
  }
  if (!in.done()) return std::nullopt;
  if (type == kRdbString) return value;
  const auto strings = api::read_strings(value.contents, 2 * api::kFieldsPerCommandMax);
  // With too many fields the command is refused, which gives the better message.
  if (strings.ok() && (strings->empty() || strings->size() % 2 != 0)) return std::nullopt;
  return value;
}

}  // namespace flux::server::resp
