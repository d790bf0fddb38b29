// The names under which FluxKV's own programs keep state in a cluster.
#pragma once

#include <string_view>

namespace flux::api {

// The keyspace in which `fluxkv cdc` keeps the state of its streams. FLUSHALL leaves it alone.
inline constexpr std::string_view kStreamsKeyspace = "streams";

}  // namespace flux::api
