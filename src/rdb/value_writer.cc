#include "rdb/value_writer.h"

#include <algorithm>
#include <bit>

#include "api/elements.h"
#include "rdb/bloom.h"
#include "rdb/encoding.h"
#include "rdb/format.h"
#include "rdb/stream.h"
#include "types/args.h"

namespace flux::rdb {
namespace {

constexpr uint64_t kNoDeadline = UINT64_MAX;
// Redis keeps the deadline of a field in 48 bits.
constexpr uint64_t kRedisFieldDeadlineMax = (uint64_t{1} << 48) - 1;

struct Extent {
  uint64_t count = 0;  // of elements, or of the bytes of a string
  uint64_t first_deadline = kNoDeadline;
};

Status measure(api::ValueType type, std::string_view contents, Extent& extent) {
  if (type == api::ValueType::kString) return extent.count += contents.size(), Status();
  if (type == api::ValueType::kHash) {
    return for_each_field(contents, [&](std::string_view, std::string_view, uint64_t deadline) {
      ++extent.count;
      if (deadline != 0) extent.first_deadline = std::min({extent.first_deadline, deadline, kRedisFieldDeadlineMax});
    });
  }
  FLUX_TRY(const api::Strings strings, api::read_strings(contents));
  extent.count += strings.size() / (type == api::ValueType::kSortedSet ? 2 : 1);
  return {};
}

Result<Type> type_for(api::ValueType type, const Extent& extent, Dialect dialect) {
  constexpr Type kPlainTypes[] = {kString, kHash, kList, kSet, kSortedSet};
  if (extent.first_deadline == kNoDeadline) return kPlainTypes[static_cast<size_t>(type)];
  if (dialect == Dialect::kCommon) return Status(ErrorCode::kUnsupported, "fields of the hash have deadlines");
  return dialect == Dialect::kValkey ? kValkeyHashWithDeadlines : kHashWithDeadlines;
}

Status write_fields_of(Encoder& out, Type type, std::string_view contents, uint64_t first_deadline) {
  return for_each_field(contents, [&](std::string_view name, std::string_view value, uint64_t deadline) {
    if (type == kHashWithDeadlines) {
      write_length(out, deadline == 0 ? 0 : std::min(deadline, kRedisFieldDeadlineMax) - first_deadline + 1);
    }
    write_string(out, name);
    write_string(out, value);
    if (type == kValkeyHashWithDeadlines) out.u64(deadline == 0 ? kNoDeadline : deadline);
  });
}

Status write_elements(Encoder& out, Type type, std::string_view contents) {
  if (type == kString) return out.raw(contents), Status();
  for (Decoder strings(contents); strings.remaining() > 0;) {
    write_string(out, strings.bytes());
    if (type != kSortedSet) continue;
    const std::optional<double> score = types::parse_score(strings.bytes());
    if (!score) return {ErrorCode::kCorruption, "a score of a sorted set is no number"};
    out.u64(std::bit_cast<uint64_t>(*score));
  }
  return {};
}

}  // namespace

Status write_value(const Output& out, std::optional<std::string_view> key, const Value& value, Dialect dialect) {
  Encoder encoder(out.bytes);
  const auto begin = [&](Type type) {
    encoder.u8(type);
    if (key) write_string(encoder, *key);
  };
  if (value.type == api::ValueType::kStream) {
    const Type layout = dialect == Dialect::kRedis86 ? kStream4 : kStream2;
    begin(layout);
    return write_stream(out, value, layout);
  }
  if (value.type == api::ValueType::kBloom)
    return begin(kModule), write_length(encoder, kBloomFilter), write_bloom(out, value);
  Extent extent;
  FLUX_RETURN_IF_ERROR(
      for_each_contents(value, [&](std::string_view contents) { return measure(value.type, contents, extent); }));
  FLUX_TRY(const Type type, type_for(value.type, extent, dialect));
  begin(value.is_document ? kModule : type);
  if (value.is_document) write_length(encoder, kDocumentAsText), write_length(encoder, kStringField);
  if (type == kHashWithDeadlines) encoder.u64(extent.first_deadline);
  write_length(encoder, extent.count);
  FLUX_RETURN_IF_ERROR(for_each_contents(value, [&](std::string_view contents) {
    Status written = value.type == api::ValueType::kHash
                         ? write_fields_of(encoder, type, contents, extent.first_deadline)
                         : write_elements(encoder, type, contents);
    out.drain();
    return written;
  }));
  if (value.is_document) write_length(encoder, kEndOfFields);
  return {};
}

}  // namespace flux::rdb
