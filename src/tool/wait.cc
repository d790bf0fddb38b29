#include "tool/wait.h"

#include <fmt/core.h>

#include <chrono>
#include <thread>

namespace flux::tool {

Status wait_until(const Waiting& waiting, absl::FunctionRef<Obstacle()> look) {
  constexpr Millis kReminder{30'000};
  using Clock = std::chrono::steady_clock;
  const Clock::time_point began = Clock::now();
  Clock::time_point told_at = began;
  for (std::string told;; std::this_thread::sleep_for(waiting.pause)) {
    FLUX_TRY(const std::string obstacle, look());
    if (obstacle.empty()) return {};
    const Clock::time_point now = Clock::now();
    if (waiting.limit && now - began >= *waiting.limit) return {ErrorCode::kTimeout, obstacle};
    if (!waiting.quiet || now - began < *waiting.quiet || (obstacle == told && now - told_at < kReminder)) continue;
    fmt::print(stderr, "Waiting: {}.\n", obstacle);
    told = obstacle;
    told_at = now;
  }
}

}  // namespace flux::tool
