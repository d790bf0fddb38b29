// The record of a key, and the heads of collections (docs/design/0020-data-types.md). A packed collection has its
// elements in its head. A spread one also has parts, in the family kParts.
//
//   head        count (varint) | bytes (varint) | size (varint), the generation or a hash's packed fields | pages.h
//   part key    home | generation | tag (1) | what the type adds
//   home        hash keyspace: the encoded key up to and including its slot
//               range keyspace: 0x80 | id (4) | the key with 00 FF for each 00 | 00 01
//   generation  the version of the request that spread the collection (8, big endian) | a counter in it (varint)
//
// Homes have the order of their keys, so the parts of a shard are one range.
#pragma once

#include <algorithm>
#include <optional>
#include <string>
#include <string_view>

#include "api/keyspace.h"
#include "api/limits.h"
#include "api/query.h"
#include "base/hlc.h"
#include "base/status.h"

namespace flux::types {

inline constexpr WallMillis kNever{UINT64_MAX};

// Points into the bytes that it was read from (kv/record_format.h).
struct Record {
  Version version;
  std::optional<WallMillis> deadline;
  std::string_view value;
  api::ValueType type = api::ValueType::kString;
  bool is_spread = false;  // the record owns parts
  // The earliest and the latest deadline among the fields of a hash. A field without one counts as kNever.
  WallMillis first_field_deadline = kNever;
  WallMillis last_field_deadline = kNever;
  // A document is a string that a JSON command wrote last, from cluster version 4 on. json_parts.h has its parts.
  bool is_document = false;

  bool is_string() const { return type == api::ValueType::kString; }
  // Whether `value` is the string itself, and no head.
  bool is_packed_string() const { return is_string() && !is_spread; }
  // Empty unless is_packed_string().
  std::string_view packed_string() const { return is_packed_string() ? value : std::string_view(); }
  // The bytes that a change of the record counts towards the limits of its entry. Thousands of small changes to one
  // packed hash must stay within those. No packed hash of cluster version 3 reaches the cap.
  size_t counted_bytes() const {
    return type == api::ValueType::kHash && !is_spread ? std::min<size_t>(value.size(), 2'560) : value.size();
  }
  bool expired_at(WallMillis clock) const {
    return (deadline.has_value() && *deadline <= clock) || last_field_deadline <= clock;
  }
  // The time at which the key or one of its fields expires next. The expiry index has the key at this time.
  std::optional<WallMillis> due() const {
    return first_field_deadline == kNever ? deadline : std::min(first_field_deadline, deadline.value_or(kNever));
  }
};

// kWrongType if there is a record, and it has another type.
inline Status check_type(const Record* record, api::ValueType type) {
  return record == nullptr || record->type == type ? Status() : api::wrong_type();
}
// kTooLarge if no request or reply may have a string of this size.
Status check_string_size(uint64_t bytes, uint64_t bytes_max = api::kValueBytesMax);

// From cluster version 4 on, an element above api::kValueBytesMax is stored in *segments* of this size, because a log
// entry must hold each part: in a transaction, and when a shard moves. Each fills an allocation of 1 MiB.
inline constexpr size_t kSegmentBytes = 1'048'000;

// The most that a home and the name of a field have together, and the most that a part key has.
inline constexpr size_t kHomeAndNameBytesMax = api::kEncodedKeyBytesMax;
inline constexpr size_t kPartKeyBytesMax = kHomeAndNameBytesMax + 32;

struct CollectionHead {
  uint64_t count = 0;     // of elements, or of the bytes of a string
  uint64_t bytes = 0;     // a hash: of its names and values; other types: of their parts
  std::string_view body;  // Record::is_spread: the generation; otherwise the fields of a hash, or nothing
  std::string_view rest;  // for Pages; a plain string has none, and a hash only if fields have deadlines
};
// REQUIRES: !record.is_packed_string().
Result<CollectionHead> read_head(const Record& record);
void append_head(std::string& out, const CollectionHead& head);

std::string home_of(std::string_view encoded_key);
// The beginning of all part keys of a record. Empty if it has no parts.
std::string parts_prefix(std::string_view encoded_key, const Record& record);

// Whether a bound of encoded keys lies between homes, as those of shards do.
bool is_between_homes(std::string_view bound);
// The part keys of the encoded keys in [low, high). REQUIRES: both bounds lie between homes.
api::KeyRange parts_range(std::string_view low, std::string_view high);

}  // namespace flux::types
