#include "server/resp/door_stats.h"

#include <algorithm>
#include <utility>

namespace flux::server::resp {

void RecentRate::measure(MonoTime now, uint64_t count) {
  const Micros time = now - std::exchange(next_, now + kWindow) + kWindow;
  per_second_ = (count - std::exchange(count_, count)) * 1'000'000 / static_cast<uint64_t>(time.count());
  valid_until_ = now + 3 * kWindow;
}

void StatsOrigin::set(DoorStats now) {
  const std::lock_guard lock(mutex_);
  origin_ = std::move(now);
}

DoorStats StatsOrigin::counted_since(DoorStats now) const {
  const std::lock_guard lock(mutex_);
  // Another loop may have set the origin after `now` was taken.
  const auto subtract = [](auto& from, const auto& origin, auto... members) {
    ((from.*members -= std::min(from.*members, origin.*members)), ...);
  };
  subtract(now, origin_, &DoorStats::connections_accepted, &DoorStats::connections_refused, &DoorStats::commands,
           &DoorStats::errors);
  subtract(now.usage, origin_.usage, &UsageTotals::hits, &UsageTotals::misses, &UsageTotals::input_bytes,
           &UsageTotals::output_bytes);
  using Each = CommandUsage<uint64_t>;
  for (size_t i = 0; i < std::min(now.usage.commands.size(), origin_.usage.commands.size()); ++i) {
    subtract(now.usage.commands[i], origin_.usage.commands[i], &Each::calls, &Each::micros, &Each::rejected,
             &Each::errors);
  }
  return now;
}

}  // namespace flux::server::resp
