// The records of a collection, such as a hash (docs/design/0020-data-types.md). Its head is the value of the key's
// record. A packed collection has its elements in the head. A spread one has them in parts, in the family kParts.
//
//   head        count (varint) | bytes (varint) | size (varint), the packed elements or the generation
//   part key    home | generation | tag (1) | what the type adds
//   home        hash keyspace: the encoded key up to and including its slot
//               range keyspace: 0x80 | id (4) | the key with 00 FF for each 00 | 00 01
//   generation  the version of the request that spread the collection (8, big endian) | a counter in it (varint)
//
// Homes have the order of their keys, so the parts of a shard are one range.
#pragma once

#include <string>
#include <string_view>

#include "api/keyspace.h"
#include "api/limits.h"
#include "base/fields.h"
#include "engine/engine.h"
#include "kv/record_format.h"

namespace flux::kv {

// The most that a home and the name of an element have together, and the most that a part key has.
inline constexpr size_t kHomeAndNameBytesMax = api::kEncodedKeyBytesMax;
inline constexpr size_t kPartKeyBytesMax = kHomeAndNameBytesMax + 32;

struct CollectionHead {
  uint64_t count = 0;     // of elements; never 0
  uint64_t bytes = 0;     // of all elements, as the user gave them
  std::string_view body;  // Record::is_spread: the generation; otherwise the elements
  static void fields(auto& self, auto& io) { io(self.count, self.bytes, self.body); }
};
// REQUIRES: the record is no string.
Result<CollectionHead> read_head(const Record& record);

std::string home_of(std::string_view encoded_key);
// The beginning of all part keys of a record. Empty if it has no parts.
std::string parts_prefix(std::string_view encoded_key, const Record& record);

// Whether a bound of encoded keys lies between homes, as those of shards do.
bool is_between_homes(std::string_view bound);
// The part keys of the encoded keys in [low, high). REQUIRES: both bounds lie between homes.
api::KeyRange parts_range(std::string_view low, std::string_view high);
// The approximate size of such a range, with its parts.
uint64_t stored_bytes(const engine::Engine& engine, std::string_view low, std::string_view high);

}  // namespace flux::kv
