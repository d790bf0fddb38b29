// The names under which FluxKV's own programs keep state in a cluster.
#pragma once

#include <cstdint>
#include <string_view>

namespace flux::api {

// The keyspace in which `fluxkv cdc` keeps the state of its streams. FLUSHALL leaves it alone if it has one shard.
inline constexpr std::string_view kStreamsKeyspace = "streams";

// Gateways count their requests in keys of the catalog that have this prefix, and then the second in decimal.
inline constexpr std::string_view kRateKeyPrefix = "fluxkv:rate:";
inline constexpr int64_t kRateKeyLifeMs = 10'000;

}  // namespace flux::api
