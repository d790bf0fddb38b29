#include "types/record.h"

#include <fmt/core.h>

#include "base/codec.h"

namespace flux::types {
namespace {

bool is_of_range_keyspace(std::string_view encoded) {
  const std::optional<api::KeyspaceRef> keyspace = api::keyspace_at(encoded);
  return keyspace && keyspace->kind == api::KeyspaceKind::kRange;
}

// The home of a key, without the mark of its end.
std::string open_home(std::string_view encoded) {
  const std::string_view key = api::decoded_key(encoded);
  std::string home(encoded.substr(0, encoded.size() - key.size()));
  if (!is_of_range_keyspace(encoded)) return home;
  for (const char byte : key) {
    home.push_back(byte);
    if (byte == '\0') home.push_back('\xFF');
  }
  return home;
}

}  // namespace

Status check_string_size(uint64_t bytes, uint64_t bytes_max) {
  if (bytes <= bytes_max) return {};
  return {ErrorCode::kTooLarge, fmt::format("string exceeds maximum allowed size ({} bytes)", bytes_max)};
}

Result<CollectionHead> read_head(const Record& record) {
  Decoder decoder(record.value);
  CollectionHead head{.count = decoder.varint(), .bytes = decoder.varint(), .body = decoder.bytes()};
  if (record.type > api::ValueType::kHash || ((!record.is_string() || record.is_document) && record.is_spread))
    head.rest = decoder.raw(decoder.remaining());
  FLUX_RETURN_IF_ERROR(decoder.finish("the head of a collection"));
  return head;
}

void append_head(std::string& out, const CollectionHead& head) {
  Encoder encoder(out);
  encoder.varint(head.count);
  encoder.varint(head.bytes);
  encoder.bytes(head.body);
  encoder.raw(head.rest);
}

std::string home_of(std::string_view encoded_key) {
  std::string home = open_home(encoded_key);
  if (is_of_range_keyspace(encoded_key)) home.append({'\0', '\1'});
  return home;
}

std::string parts_prefix(std::string_view encoded_key, const Record& record) {
  if (!record.is_spread) return {};
  const Result<CollectionHead> head = read_head(record);
  return head.ok() ? home_of(encoded_key).append(head->body) : std::string();
}

bool is_between_homes(std::string_view bound) { return is_of_range_keyspace(bound) || api::decoded_key(bound).empty(); }

api::KeyRange parts_range(std::string_view low, std::string_view high) {
  return {.start = open_home(low), .end = open_home(high)};
}

}  // namespace flux::types
