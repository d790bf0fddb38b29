// The answer of a node whose map lacks the keyspace of a request.
#pragma once

#include <string>
#include <string_view>

#include "base/status.h"

namespace flux::api {

inline constexpr std::string_view kDroppedKeyspace = "the keyspace of the request has been dropped";

inline Status dropped_keyspace() { return {ErrorCode::kNotFound, std::string(kDroppedKeyspace)}; }
inline bool is_dropped_keyspace(const Status& status) {
  return status.code() == ErrorCode::kNotFound && status.message() == kDroppedKeyspace;
}

}  // namespace flux::api
