// The families of keys in an engine. Each family has its own order of keys.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

namespace flux::engine {

// Numbers are stored on disk and in snapshots: never change or reuse them.
enum class Family : uint8_t {
  kData = 0,     // users' data, by encoded key (api/keyspace.h)
  kMeta = 1,     // applied index, clock, shard states
  kSession = 2,  // exactly-once sessions
  kExpiry = 3,   // deadlines, in order
  kChanges = 4,  // changes to users' data, in order: migration logs of shards that move, and change feeds
  kParts = 5,    // the elements of large collections
  kIndex = 6,    // secondary indexes
};

inline constexpr size_t kFamilyCount = 7;
inline constexpr std::array<Family, kFamilyCount> kFamilies = {
    Family::kData, Family::kMeta, Family::kSession, Family::kExpiry, Family::kChanges, Family::kParts, Family::kIndex};

// Whether a key is in [low, high). An empty `high` means no upper bound.
constexpr bool is_within(std::string_view key, std::string_view low, std::string_view high) {
  return key >= low && (high.empty() || key < high);
}

constexpr std::string_view to_string(Family family) {
  switch (family) {
    case Family::kData:
      return "data";
    case Family::kMeta:
      return "meta";
    case Family::kSession:
      return "session";
    case Family::kExpiry:
      return "expiry";
    case Family::kChanges:
      return "changes";
    case Family::kParts:
      return "parts";
    case Family::kIndex:
      return "index";
  }
  return "unknown";
}

}  // namespace flux::engine
