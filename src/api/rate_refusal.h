// The answer of a node at which too many requests wait for the rate of their keyspace.
#pragma once

#include <string>
#include <string_view>

#include "base/status.h"

namespace flux::api {

inline constexpr std::string_view kRateRefusal =
    "too many requests wait for the keyspace's quota of requests a second; send fewer at once, or see 'fluxctl quota "
    "list'";

inline Status rate_refusal() { return {ErrorCode::kOverloaded, std::string(kRateRefusal)}; }
inline bool is_rate_refusal(const Status& status) {
  return status.code() == ErrorCode::kOverloaded && status.message() == kRateRefusal;
}

}  // namespace flux::api
