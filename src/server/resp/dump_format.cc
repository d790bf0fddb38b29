#include "server/resp/dump_format.h"

#include <absl/container/flat_hash_set.h>

#include <array>
#include <bit>
#include <cmath>

#include "api/elements.h"
#include "api/limits.h"
#include "base/codec.h"
#include "base/text.h"
#include "server/resp/dump_format_rdb.h"
#include "server/resp/dump_format_stream.h"
#include "types/answer.h"
#include "types/args.h"

namespace flux::server::resp {
namespace {

constexpr uint16_t kRdbVersion = 10;             // Redis 7.0
constexpr uint16_t kRdbVersionOfDeadlines = 12;  // Redis 7.4, which has added those of fields
constexpr uint16_t kRdbVersionMax = 14;          // Redis 8.8
constexpr uint16_t kRdbVersionOfValkey = 80;     // Valkey 9

enum RdbType : uint8_t {
  kRdbString = 0,
  kRdbList = 1,
  kRdbSet = 2,
  kRdbTextSortedSet = 3,
  kRdbHash = 4,
  kRdbSortedSet = 5,
  kRdbZiplistList = 10,
  kRdbIntset = 11,
  kRdbZiplistSortedSet = 12,
  kRdbZiplistHash = 13,
  kRdbZiplistQuicklist = 14,
  kRdbStream1 = 15,
  kRdbListpackHash = 16,
  kRdbListpackSortedSet = 17,
  kRdbListpackQuicklist = 18,
  kRdbStream2 = 19,
  kRdbListpackSet = 20,
  kRdbStream3 = 21,
  kRdbValkeyHashWithDeadlines = 22,
  kRdbHashWithDeadlines = 24,
  kRdbListpackHashWithDeadlines = 25,
  kRdbStream5 = 27,
};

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

// The deadline of each field counts from the first one, plus 1. `times`: as in the contents of a hash.
void write_rdb_mortal_hash(Encoder& out, std::span<const std::string_view> pairs, std::string_view times) {
  uint64_t first = UINT64_MAX;
  for (Decoder in(times); in.remaining() > 0;) {
    if (const uint64_t time = in.varint(); time != 0) first = std::min(first, time);
  }
  out.u8(kRdbHashWithDeadlines);
  out.u64(first);
  write_rdb_length(out, pairs.size() / 2);
  Decoder in(times);
  for (size_t i = 0; i < pairs.size(); i += 2) {
    const uint64_t time = in.varint();
    write_rdb_length(out, time == 0 ? 0 : time - first + 1);
    write_rdb_string(out, pairs[i]);
    write_rdb_string(out, pairs[i + 1]);
  }
}

bool read_rdb_mortal_hash(RdbDecoder& in, bool is_listpack, std::string& contents) {
  const uint64_t first = in.u64();
  std::string times, triples;
  if (is_listpack && !read_listpack(in.string(), triples)) return false;
  Encoder out(contents);
  for (Decoder each(triples); each.remaining() > 0;) {
    out.bytes(each.bytes()), out.bytes(each.bytes());
    const std::optional<int64_t> time = parse_integer(each.bytes());
    if (time < 0) return false;
    Encoder(times).varint(static_cast<uint64_t>(*time));
  }
  for (uint64_t left = is_listpack ? 0 : in.length(); left > 0; --left) {
    const uint64_t time = in.length();
    Encoder(times).varint(time == 0 ? 0 : first + time - 1);
    out.bytes(in.string()), out.bytes(in.string());
    if (!in.ok() || contents.size() > api::kAnswerBytesMax) return false;
  }
  if (times.find_first_not_of('\0') != std::string::npos) out.bytes(times);
  return true;
}

// Each field is followed by its deadline, or by -1.
bool read_valkey_mortal_hash(RdbDecoder& in, std::string& contents) {
  std::string times;
  Encoder out(contents);
  for (uint64_t left = in.length(); left > 0; --left) {
    out.bytes(in.string()), out.bytes(in.string());
    const uint64_t time = in.u64();
    Encoder(times).varint(time == UINT64_MAX ? 0 : std::max<uint64_t>(time, 1));
    if (!in.ok() || contents.size() > api::kAnswerBytesMax) return false;
  }
  if (times.find_first_not_of('\0') != std::string::npos) out.bytes(times);
  return true;
}

// Returns the oldest RDB version that has the type.
Result<uint16_t> write_rdb_elements(Encoder& out, api::ValueType type, std::string_view contents) {
  FLUX_TRY(const api::Strings strings, api::read_strings(contents));
  if (type == api::ValueType::kHash && strings.size() % 2 != 0) {
    write_rdb_mortal_hash(out, std::span(strings).first(strings.size() - 1), strings.back());
    return kRdbVersionOfDeadlines;
  }
  const bool has_scores = type == api::ValueType::kSortedSet;
  const bool has_pairs = has_scores || type == api::ValueType::kHash;
  out.u8(has_scores ? kRdbSortedSet : has_pairs ? kRdbHash : type == api::ValueType::kSet ? kRdbSet : kRdbList);
  write_rdb_length(out, strings.size() / (has_pairs ? 2 : 1));
  for (size_t i = 0; i < strings.size(); ++i) {
    if (!has_scores || i % 2 == 0) {
      write_rdb_string(out, strings[i]);
      continue;
    }
    const std::optional<double> score = types::parse_score(strings[i]);
    if (!score) return Status(ErrorCode::kCorruption, "a score of a sorted set is no number");
    out.u64(std::bit_cast<uint64_t>(*score));
  }
  return kRdbVersion;
}

// The score is not checked here: text that is no number stays so.
std::string read_rdb_score(RdbDecoder& in, bool is_binary) {
  if (is_binary) {
    const double score = std::bit_cast<double>(in.u64());
    return std::isnan(score) ? "nan" : types::score_text(score);
  }
  const uint8_t size = in.u8();
  return std::string(size == 253 ? "nan" : size == 254 ? "inf" : size == 255 ? "-inf" : in.raw(size));
}

// Reads one of the things that a value counts: an element, a pair, or a node of a quicklist.
bool read_rdb_item(RdbDecoder& in, uint8_t type, std::string& contents) {
  if (type == kRdbZiplistQuicklist) return read_ziplist(in.string(), contents);
  if (type == kRdbListpackQuicklist) {
    constexpr uint64_t kPlainNode = 1;
    constexpr uint64_t kPackedNode = 2;
    const uint64_t node = in.length();
    if (node != kPlainNode) return node == kPackedNode && read_listpack(in.string(), contents);
  }
  Encoder out(contents);
  out.bytes(in.string());
  if (type == kRdbHash) out.bytes(in.string());
  if (type == kRdbSortedSet || type == kRdbTextSortedSet) out.bytes(read_rdb_score(in, type == kRdbSortedSet));
  return in.ok() && contents.size() <= api::kAnswerBytesMax;
}

bool read_rdb_items(RdbDecoder& in, uint8_t type, std::string& contents) {
  for (uint64_t left = in.length(); left > 0; --left) {
    if (!read_rdb_item(in, type, contents)) return false;
  }
  return true;
}

// Returns the type of the value, or nothing if the value is malformed.
std::optional<api::ValueType> read_rdb_value(RdbDecoder& in, std::string& contents) {
  using enum api::ValueType;
  const auto type_if = [](bool is_read, api::ValueType type) { return is_read ? std::optional(type) : std::nullopt; };
  switch (const uint8_t type = in.u8()) {
    case kRdbString:
      contents = in.string();
      return kString;
    case kRdbList:
    case kRdbZiplistQuicklist:
    case kRdbListpackQuicklist:
      return type_if(read_rdb_items(in, type, contents), kList);
    case kRdbSet:
      return type_if(read_rdb_items(in, type, contents), kSet);
    case kRdbHash:
      return type_if(read_rdb_items(in, type, contents), kHash);
    case kRdbTextSortedSet:
    case kRdbSortedSet:
      return type_if(read_rdb_items(in, type, contents), kSortedSet);
    case kRdbIntset:
      return type_if(read_intset(in.string(), contents), kSet);
    case kRdbZiplistList:
      return type_if(read_ziplist(in.string(), contents), kList);
    case kRdbZiplistSortedSet:
      return type_if(read_ziplist(in.string(), contents), kSortedSet);
    case kRdbZiplistHash:
      return type_if(read_ziplist(in.string(), contents), kHash);
    case kRdbListpackHash:
      return type_if(read_listpack(in.string(), contents), kHash);
    case kRdbHashWithDeadlines:
    case kRdbListpackHashWithDeadlines:
      return type_if(read_rdb_mortal_hash(in, type == kRdbListpackHashWithDeadlines, contents), kHash);
    case kRdbValkeyHashWithDeadlines:
      return type_if(read_valkey_mortal_hash(in, contents), kHash);
    case kRdbListpackSortedSet:
      return type_if(read_listpack(in.string(), contents), kSortedSet);
    case kRdbListpackSet:
      return type_if(read_listpack(in.string(), contents), kSet);
    case kRdbStream1:
      return type_if(read_rdb_stream(in, RdbStreamLayout::kRedis5, contents), kStream);
    case kRdbStream2:
      return type_if(read_rdb_stream(in, RdbStreamLayout::kRedis70, contents), kStream);
    case kRdbStream3:
      return type_if(read_rdb_stream(in, RdbStreamLayout::kRedis72, contents), kStream);
    case kRdbStream5:
      return type_if(read_rdb_stream(in, RdbStreamLayout::kRedis88, contents), kStream);
    default:
      return std::nullopt;
  }
}

// Returns false if a member repeats or lacks a score. Rewrites scores in the form that contents have.
bool settle_dumped_members(DumpedValue& value) {
  const bool has_scores = value.type == api::ValueType::kSortedSet;
  absl::flat_hash_set<std::string_view> members;
  std::string pairs;
  for (Decoder in(value.contents); in.remaining() > 0;) {
    const std::string_view member = in.bytes();
    if (!members.insert(member).second) return false;
    if (!has_scores) continue;
    const std::optional<double> score = types::parse_score(in.bytes());
    if (!score) return false;
    Encoder(pairs).bytes(member);
    Encoder(pairs).bytes(types::score_text(*score));
    if (pairs.size() > api::kAnswerBytesMax) return false;
  }
  if (has_scores) value.contents = std::move(pairs);
  return true;
}

}  // namespace

Result<std::string> write_dump(api::ValueType type, std::string_view contents) {
  std::string payload;
  Encoder out(payload);
  uint16_t version = kRdbVersion;
  if (type == api::ValueType::kString) {
    out.u8(kRdbString);
    write_rdb_string(out, contents);
  } else if (type == api::ValueType::kStream) {
    out.u8(kRdbStream2);
    FLUX_RETURN_IF_ERROR(write_rdb_stream(out, contents));
  } else {
    FLUX_TRY(version, write_rdb_elements(out, type, contents));
  }
  out.u16(version);
  out.u64(crc64(payload));
  return payload;
}

std::optional<std::string_view> body_of_dump(std::string_view payload) {
  constexpr size_t kFooterBytes = 10;
  if (payload.size() < kFooterBytes) return std::nullopt;
  Decoder in(payload);
  const std::string_view body = in.raw(payload.size() - kFooterBytes);
  const uint16_t version = in.u16();
  if ((version > kRdbVersionMax && version != kRdbVersionOfValkey) ||
      in.u64() != crc64(payload.substr(0, body.size() + 2)))
    return std::nullopt;
  return body;
}

bool is_large_string(std::string_view body) {
  constexpr uint8_t kCompressed = 0xC3;
  RdbDecoder in(body);
  if (in.u8() != kRdbString || in.u8() != kCompressed) return false;
  const uint64_t compressed_size = in.length(), size = in.length();
  return compressed_size == in.remaining() && size > api::kValueBytesMax && size <= api::kStringBytesMax;
}

std::optional<DumpedValue> read_dump_body(std::string_view body) {
  RdbDecoder in(body);
  DumpedValue value;
  const std::optional<api::ValueType> type = read_rdb_value(in, value.contents);
  if (!type || !in.done()) return std::nullopt;
  value.type = *type;
  if (type == api::ValueType::kString) return value;
  if (value.contents.empty()) return std::nullopt;
  if (type == api::ValueType::kHash && static_cast<uint8_t>(body.front()) < kRdbValkeyHashWithDeadlines) {
    const auto strings = api::read_strings(value.contents, 2 * api::kFieldsPerCommandMax);
    // With too many fields the command is refused, which gives the better message.
    if (strings.ok() && strings->size() % 2 != 0) return std::nullopt;
  }
  const bool has_members = type == api::ValueType::kSet || type == api::ValueType::kSortedSet;
  if (has_members && !settle_dumped_members(value)) return std::nullopt;
  return value;
}

}  // namespace flux::server::resp
