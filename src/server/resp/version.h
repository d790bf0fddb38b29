// The release of Redis that INFO and HELLO name. Clients choose features by it.
#pragma once

#include <string>
#include <string_view>

#include "base/status.h"

namespace flux::server::resp {

inline constexpr std::string_view kRedisVersion = "7.4.0";

// It must be three numbers below 256, with dots between them.
Status check_redis_version(std::string_view version);
// Holds for the process. Thread-safe.
void set_redis_version(std::string version);
std::string redis_version();

}  // namespace flux::server::resp
