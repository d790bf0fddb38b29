// The names under which FluxKV's own programs keep state in a cluster.
#pragma once

#include <cstdint>
#include <string_view>

namespace flux::api {

// The keyspace in which `fluxkv cdc` keeps the state of its streams. FLUSHALL leaves it alone if it has one shard.
inline constexpr std::string_view kStreamsKeyspace = "streams";

// The default keyspace of the catalog has the loaded scripts by their SHA-1s, and this key, which counts their bytes.
inline constexpr std::string_view kScriptBytesKey = "script bytes";
inline constexpr size_t kScriptOverheadBytes = 256;

// Gateways count their requests in keys of the catalog that have this prefix, and then the second in decimal.
inline constexpr std::string_view kRateKeyPrefix = "fluxkv:rate:";
inline constexpr int64_t kRateKeyLifeMs = 10'000;

}  // namespace flux::api
