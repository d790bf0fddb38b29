#include "rdb/dump.h"

#include <absl/container/flat_hash_set.h>

#include "api/limits.h"
#include "rdb/value_reader.h"
#include "rdb/value_writer.h"
#include "types/json.h"
#include "types/stream_contents.h"

namespace flux::rdb {
namespace {

// Deleted entries of a stream add no contents, so the limit on contents alone does not bound the work.
constexpr uint64_t kDumpExpansionMax = api::kLargeRequestBytesMax;

// Returns the end of the contents of a stream, from the first record on that needs cluster version 3.
std::string_view own_records_of(std::string_view contents) {
  for (Decoder in(contents); in.remaining() > 0;) {
    const size_t left = in.remaining();
    const Result<types::StreamRecord> record = read_fields<types::StreamRecord>(in.bytes(), "a record of a stream");
    if (record.ok() && types::needs_version_3(*record)) return contents.substr(contents.size() - left);
  }
  return {};
}

// Takes the rest of a body into the contents of its stream. Returns false if it is no list of such records.
bool take_own_records(Input& in, std::string& contents) {
  if (in.raw(kOwnRecordsMark.size()) != kOwnRecordsMark || in.remaining() == 0) return false;
  const std::string_view records = in.raw(in.remaining());
  for (Decoder each(records); each.remaining() > 0;) {
    const Result<types::StreamRecord> record = read_fields<types::StreamRecord>(each.bytes(), "a record of a stream");
    if (!record.ok() || !types::needs_version_3(*record)) return false;
  }
  return contents.append(records).size() <= api::kWholeStringBytesMax;
}

bool repeats_member(const DumpedValue& value) {
  const bool has_scores = value.type == api::ValueType::kSortedSet;
  if (!has_scores && value.type != api::ValueType::kSet) return false;
  absl::flat_hash_set<std::string_view> members;
  for (Decoder in(value.contents); in.remaining() > 0;) {
    if (!members.insert(in.bytes()).second) return true;
    if (has_scores) in.bytes();
  }
  return false;
}

}  // namespace

Result<std::string> write_dump(api::ValueType type, std::string_view contents, bool is_document) {
  std::string payload;
  const auto one_piece = [&](PieceVisitor visit) { return visit({.type = type, .contents = contents}), Status(); };
  FLUX_RETURN_IF_ERROR(write_value({payload, [] {}}, std::nullopt, {type, one_piece}, Dialect::kRedis));
  const std::string_view own = type == api::ValueType::kStream ? own_records_of(contents) : std::string_view();
  if (!own.empty()) payload.append(kOwnRecordsMark).append(own);
  if (is_document) payload.append(kDocumentMark);
  append_dump_footer(payload, payload.front() == kHashWithDeadlines ? kVersionOfRedis74 : kVersionOfRedis70);
  return payload;
}

Result<std::string> write_dump_of_module(std::string_view document) {
  std::string payload;
  const auto one_piece = [&](PieceVisitor visit) { return visit({.contents = document}), Status(); };
  const Value value{.for_each_piece = one_piece, .is_document = true};
  FLUX_RETURN_IF_ERROR(write_value({payload, [] {}}, std::nullopt, value, Dialect::kRedis));
  append_dump_footer(payload);
  return payload;
}

void append_dump_footer(std::string& body, uint16_t version) {
  Encoder(body).u16(version);
  Encoder(body).u64(crc64(body));
}

std::optional<std::string_view> body_of_dump(std::string_view payload) {
  constexpr size_t kFooterBytes = 10;
  if (payload.size() < kFooterBytes) return std::nullopt;
  Decoder in(payload);
  const std::string_view body = in.raw(payload.size() - kFooterBytes);
  const uint16_t version = in.u16();
  if (version > kRedisVersionMax && version != kVersionOfValkey9) return std::nullopt;
  return in.u64() == crc64(payload.substr(0, body.size() + 2)) ? std::optional(body) : std::nullopt;
}

// No release of Redis has written the only type of Valkey.
Family family_of_body(std::string_view body) {
  return body.starts_with(char{kValkeyHashWithDeadlines}) ? Family::kValkey : Family::kRedis;
}

bool is_large_string(std::string_view body) {
  constexpr uint8_t kCompressedString = 0xC3;
  Input in(body);
  if (in.u8() != kString || in.u8() != kCompressedString) return false;
  const uint64_t compressed_size = in.length(), size = in.length();
  return compressed_size == in.remaining() && size > api::kWholeStringBytesMax && size <= api::kStringBytesMax;
}

bool is_excessive_document(std::string_view body) {
  Input in(body, kDumpExpansionMax);
  if (in.u8() != kModule || in.length() != kDocumentAsText || in.length() != kStringField) return false;
  std::string buffer;
  const std::string_view text = in.string(buffer);
  return in.ok() && (text.size() > api::kValueBytesMax || types::json::is_too_deep(text));
}

bool has_document_mark(std::string_view body) {
  Input in(body);
  if (in.u8() != kString) return false;
  in.skip_string();
  return in.ok() && in.raw(in.remaining()) == kDocumentMark;
}

bool is_unread_document(std::string_view payload) {
  Input in(payload);
  const uint64_t id = in.u8() == kModule ? in.length() : 0;
  return is_document_type(id) && id != kDocumentAsText;
}

std::optional<DumpedValue> read_dump_body(std::string_view body) {
  std::optional<DumpedValue> value;
  const auto take = [&](const Piece& piece) {
    if (!piece.is_last || piece.contents.size() > api::kWholeStringBytesMax) return false;
    value = {.type = piece.type, .contents = std::string(piece.contents), .is_document = piece.is_document};
    return true;
  };
  PieceMaker pieces({.bytes = api::kWholeStringBytesMax + 1}, take);
  Input in(body, kDumpExpansionMax);
  const uint8_t type = in.u8();
  const Loss loss = read_value(in, type, family_of_body(body), pieces);
  const bool has_more = value && value->type == api::ValueType::kStream && in.remaining() > 0;
  if (has_more && !take_own_records(in, value->contents)) return std::nullopt;
  if (value && has_document_mark(body)) value->is_document = true, in.raw(kDocumentMark.size());
  if (!in.done() || !loss.what.empty() || !value || repeats_member(*value)) return std::nullopt;
  return value;
}

}  // namespace flux::rdb
