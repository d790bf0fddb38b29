// The policies by which a keyspace gives up keys when memory is short (docs/design/0036-caches.md).
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <string_view>

#include "base/status.h"
#include "base/types.h"

namespace flux::api {

// Stored and sent: never change or reuse a number.
enum class EvictionPolicy : uint8_t {
  kNoEviction = 1,
  kAllKeysLru = 2,
  kAllKeysLfu = 3,
  kAllKeysRandom = 4,
  kVolatileLru = 5,
  kVolatileLfu = 6,
  kVolatileRandom = 7,
  kVolatileTtl = 8,
};
constexpr EvictionPolicy last_of(EvictionPolicy) { return EvictionPolicy::kVolatileTtl; }

// Redis's names, in the order of the numbers.
inline constexpr auto kEvictionPolicyNames =
    std::to_array<std::string_view>({"noeviction", "allkeys-lru", "allkeys-lfu", "allkeys-random", "volatile-lru",
                                     "volatile-lfu", "volatile-random", "volatile-ttl"});

constexpr std::string_view to_string(EvictionPolicy policy) {
  return kEvictionPolicyNames.at(static_cast<size_t>(policy) - 1);
}
// Ignores case. kInvalidArgument lists the names.
Result<EvictionPolicy> parse_eviction_policy(std::string_view name);

// Whether the policy evicts only keys that have a deadline.
constexpr bool is_volatile(EvictionPolicy policy) { return policy >= EvictionPolicy::kVolatileLru; }
constexpr bool is_lru(EvictionPolicy policy) {
  return policy == EvictionPolicy::kAllKeysLru || policy == EvictionPolicy::kVolatileLru;
}
constexpr bool is_lfu(EvictionPolicy policy) {
  return policy == EvictionPolicy::kAllKeysLfu || policy == EvictionPolicy::kVolatileLfu;
}

// Has no entry for a keyspace with kNoEviction.
using EvictionPolicies = std::map<KeyspaceId, EvictionPolicy>;

}  // namespace flux::api
