#include "kv/record_format.h"

#include <array>
#include <bit>

#include "base/codec.h"

namespace flux::kv {
namespace {

constexpr uint8_t kHasDeadline = 1;
constexpr int kTypeShift = 1;
constexpr int kDocumentType = 7;
constexpr int kBloomType = 16;  // the bit between them says whether the record is spread
constexpr uint8_t kIsSpread = 16;
constexpr uint8_t kHasFieldDeadlines = 64;

}  // namespace

void append_u64_ordered(std::string& out, uint64_t value) {
  const uint64_t big = __builtin_bswap64(value);
  out.append(reinterpret_cast<const char*>(&big), sizeof(big));
}

uint64_t read_u64_ordered(std::string_view eight_bytes) {
  FLUX_CHECK(eight_bytes.size() >= sizeof(uint64_t));
  return __builtin_bswap64(get_fixed_at<uint64_t>(eight_bytes.data()));
}

void append_record(std::string& out, const Record& record) {
  const bool has_field_deadlines = record.first_field_deadline != types::kNever;
  std::array<char, 1 + 4 * sizeof(uint64_t)> header{};  // one append costs less than several
  const int type = record.is_document                      ? kDocumentType
                   : record.type == api::ValueType::kBloom ? kBloomType
                                                           : static_cast<int>(record.type);
  header[0] = static_cast<char>((record.deadline ? kHasDeadline : 0) | type << kTypeShift |
                                (record.is_spread ? kIsSpread : 0) | (has_field_deadlines ? kHasFieldDeadlines : 0));
  size_t size = 1;
  const auto add = [&](uint64_t number) { put_fixed_at(&header[size], number), size += sizeof(number); };
  add(record.version.value());
  if (record.deadline) add(record.deadline->value());
  if (has_field_deadlines) add(record.first_field_deadline.value()), add(record.last_field_deadline.value());
  out.append(header.data(), size).append(record.value);
}

Result<Record> read_record(std::string_view bytes) {
  Decoder decoder(bytes);
  Record record;
  const uint8_t flags = decoder.u8();
  record.version = Version(decoder.u64());
  if ((flags & kHasDeadline) != 0) record.deadline = WallMillis(decoder.u64());
  if (flags > kHasDeadline) {
    const int type = (flags & ~(kIsSpread | kHasFieldDeadlines)) >> kTypeShift;
    record.is_document = type == kDocumentType;
    if (!record.is_document)
      record.type = type == kBloomType ? api::ValueType::kBloom : static_cast<api::ValueType>(type);
    record.is_spread = (flags & kIsSpread) != 0;
    const bool has_field_deadlines = (flags & kHasFieldDeadlines) != 0;
    const bool may_have_them = record.type == api::ValueType::kHash && record.is_spread;
    if (decoder.ok() && (record.type > last_of(record.type) || (has_field_deadlines && !may_have_them))) {
      return Status(ErrorCode::kUnsupported,
                    "a stored value has flags that this version does not know; upgrade this node");
    }
    if (has_field_deadlines) {
      record.first_field_deadline = WallMillis(decoder.u64());
      record.last_field_deadline = WallMillis(decoder.u64());
      if (record.first_field_deadline == types::kNever || record.first_field_deadline > record.last_field_deadline)
        decoder.fail();
    }
  }
  if (!decoder.ok()) {
    return Status(ErrorCode::kCorruption, "a stored value has a malformed header");
  }
  record.value = decoder.raw(decoder.remaining());
  return record;
}

std::string expiry_key(WallMillis deadline, std::string_view encoded_key) {
  std::string out;
  out.reserve(sizeof(uint64_t) + encoded_key.size());
  append_u64_ordered(out, deadline.value());
  out.append(encoded_key);
  return out;
}

Result<ExpiryEntry> read_expiry_key(std::string_view bytes) {
  if (bytes.size() < sizeof(uint64_t) + 2) return Status(ErrorCode::kCorruption, "an expiry index key is too short");
  return ExpiryEntry{.deadline = WallMillis(read_u64_ordered(bytes)), .encoded_key = bytes.substr(sizeof(uint64_t))};
}

std::string count_key(KeyspaceId keyspace) {
  std::string key(kCountPrefix);
  append_u64_ordered(key, keyspace.value());
  return key;
}

std::string encode_count(uint64_t count) {
  std::string out;
  Encoder(out).u64(count);
  return out;
}

Result<uint64_t> read_count(std::string_view bytes) {
  Decoder decoder(bytes);
  const uint64_t count = decoder.u64();
  FLUX_RETURN_IF_ERROR(decoder.finish("a count of keys"));
  return count;
}

std::string encode_applied(const Applied& applied) {
  std::string out;
  Encoder encoder(out);
  encoder.u64(applied.id.index.value());
  encoder.u64(applied.id.term.value());
  encoder.u64(applied.last_version.value());
  return out;
}

Result<Applied> decode_applied(std::string_view bytes) {
  Decoder decoder(bytes);
  Applied applied;
  applied.id.index = Index(decoder.u64());
  applied.id.term = Term(decoder.u64());
  applied.last_version = Version(decoder.u64());
  FLUX_RETURN_IF_ERROR(decoder.finish("the applied record"));
  return applied;
}

}  // namespace flux::kv
