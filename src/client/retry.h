// Decides whether a refused request is tried again, and after which pause.
#pragma once

#include <algorithm>

#include "api/errors.h"
#include "base/rng.h"
#include "base/status.h"
#include "base/types.h"

namespace flux::client {

// Whether a definite refusal may go away later, or at another node.
constexpr bool worth_another_try(ErrorCode code) {
  return code == ErrorCode::kWrongShard || code == ErrorCode::kNotLeader || code == ErrorCode::kUnavailable;
}
// A group that lacks its standbys has waited for them already.
inline bool worth_another_try(const Status& refusal) {
  return worth_another_try(refusal.code()) && !api::is_no_replicas(refusal);
}

inline constexpr Micros kRetryFirst = Millis(2);
inline constexpr Micros kRetryMost = Millis(200);

// The pause before the next attempt, after `attempts` + 1 of them. It doubles each time, up to kRetryMost. A random
// part of up to half of it keeps requests that failed together from coming back together.
inline Micros retry_pause(uint32_t attempts, Rng& rng) {
  const int64_t whole = std::min(kRetryMost.count(), kRetryFirst.count() << std::min(attempts, 16u));
  return Micros(whole / 2 + static_cast<int64_t>(rng.below(static_cast<uint64_t>(whole / 2) + 1)));
}

}  // namespace flux::client
