// The records that an engine holds: for keys (family kData), for the expiry index (kExpiry) and for the state machine
// (kMeta).
//
//   kData    key    an encoded key (api/keyspace.h)
//            value  flags (1) | version (8) | deadline (8, if flags & 1) |
//                   the first and the last deadline of the fields (8 each, if flags & 64) | the string, or a head
//            flags  bit 0: deadline; 1 to 3: api::ValueType, or 7 for a document; 4: spread (types/record.h);
//                   6: fields have deadlines. Reserved: 5 for the version that created the key and a count of its
//                   changes, and 7 for another byte of flags
//   kExpiry  key    deadline (8, big endian) | encoded key          value  empty
//   kMeta    "applied"      index (8) | term (8) | last version (8)
//            "system/" name a value of the group itself, such as its membership
//            "config", "shard/" id: the group's shards (kv/shards.h)
//            "keys/" id     the number of keys (8) that the group holds of a keyspace (id: 8, big endian). No record
//                           means 0. The default keyspace has none
//
// Integers are little-endian except where noted. Versions and deadlines are part of snapshots: the layout never changes
// without a new flag.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "api/query.h"
#include "base/hlc.h"
#include "base/log_entry.h"
#include "base/status.h"
#include "types/record.h"

namespace flux::kv {

inline constexpr std::string_view kAppliedKey = "applied";
inline constexpr std::string_view kClusterVersionKey = "version";    // a varint; absent: version 1
inline constexpr std::string_view kOwnClockKey = "clock";            // a varint; absent: the clock was never repaired
inline constexpr std::string_view kClockRepairKey = "clock/repair";  // exists during a repair (clock_repair.cc)
// A varint: the time of the versions when they were last known to be ahead of the clock.
inline constexpr std::string_view kVersionsAheadKey = "clock/ahead";
inline constexpr std::string_view kEpochKey = "epoch";  // a SetEpoch; absent: zeros
inline constexpr std::string_view kSystemPrefix = "system/";
inline constexpr std::string_view kCountPrefix = "keys/";

using types::Record, types::check_type, types::check_string_size;

void append_record(std::string& out, const Record& record);
// kCorruption if the bytes are not a record, kUnsupported if a newer version has written them.
Result<Record> read_record(std::string_view bytes);

std::string expiry_key(WallMillis deadline, std::string_view encoded_key);
struct ExpiryEntry {
  WallMillis deadline;
  std::string_view encoded_key;
};
Result<ExpiryEntry> read_expiry_key(std::string_view bytes);

struct Applied {
  EntryId id;
  Version last_version;
  bool operator==(const Applied&) const = default;
};
std::string encode_applied(const Applied& applied);
Result<Applied> decode_applied(std::string_view bytes);

std::string count_key(KeyspaceId keyspace);
std::string encode_count(uint64_t count);
Result<uint64_t> read_count(std::string_view bytes);

// Big-endian, so that the order of bytes is the order of numbers.
void append_u64_ordered(std::string& out, uint64_t value);
uint64_t read_u64_ordered(std::string_view eight_bytes);

}  // namespace flux::kv
