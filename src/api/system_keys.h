// The names under which FluxKV's own programs keep state in a cluster.
#pragma once

#include <cstdint>
#include <string_view>

#include "base/status.h"

namespace flux::api {

// The keyspace in which `fluxkv cdc` keeps the state of its streams. FLUSHALL leaves it alone if it has one shard.
inline constexpr std::string_view kStreamsKeyspace = "streams";

// A keyspace whose name begins so is reserved: it holds one etcd store, which only etcd's door reads and writes. No
// other name has a colon.
inline constexpr std::string_view kReservedPrefix = "etcd:";
constexpr bool is_reserved(std::string_view keyspace) { return keyspace.starts_with(kReservedPrefix); }
inline Status check_not_reserved(std::string_view keyspace) {
  if (!is_reserved(keyspace)) return {};
  return {ErrorCode::kPrecondition, "the keyspace holds an etcd store, which only etcd's API can use (--listen-etcd)"};
}

// The default keyspace of the catalog has the loaded scripts by their SHA-1s, and this key, which counts their bytes.
inline constexpr std::string_view kScriptBytesKey = "script bytes";
inline constexpr size_t kScriptOverheadBytes = 256;
// Since cluster version 3, a script that only EVAL has stored has a mark: this prefix and its SHA-1, with the bytes
// that it counts as its value. Another key counts the bytes of these scripts.
inline constexpr std::string_view kEvaluatedPrefix = "{evaluated}";
inline constexpr std::string_view kEvaluatedBytesKey = "evaluated bytes";

// Gateways count their requests in keys of the catalog that have this prefix, and then the second in decimal.
inline constexpr std::string_view kRateKeyPrefix = "fluxkv:rate:";
inline constexpr int64_t kRateKeyLifeMs = 10'000;

}  // namespace flux::api
