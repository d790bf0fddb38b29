#include "server/etcd/tick_pace.h"

#include <gtest/gtest.h>

#include "base/rng.h"

namespace flux::server::etcd {
namespace {

// Returns when each tick commits, from tick 0 on, if its way there and back takes `latency()` each.
std::vector<MonoTime> commits_of(size_t ticks, const std::function<Micros()>& latency) {
  TickPace pace;
  MonoTime now;
  std::vector<MonoTime> commits = {now};
  pace.see({}, now, std::nullopt);
  while (commits.size() <= ticks) {
    const MonoTime sent_at = std::max(now, pace.next_at());
    now = commits.emplace_back(sent_at + latency()) + latency();
    pace.see({.tick = commits.size() - 1, .leases = 1}, now, sent_at);
  }
  return commits;
}

TEST(TickPace, no_lease_ends_early_however_long_commits_take) {
  Rng rng(1);
  const std::vector<MonoTime> commits =
      commits_of(5'000, [&] { return Millis(rng.chance(0.05) ? rng.below(3'000) : rng.below(50)); });
  // A lease may be granted just before a tick commits.
  for (size_t first = 1; first < commits.size(); ++first) {
    for (size_t seconds = kLeaseSecondsMin; seconds < 20 && first + 4 * seconds < commits.size(); ++seconds)
      ASSERT_GE(commits[first + 4 * seconds] - commits[first], Millis(1'000 * seconds)) << first << " " << seconds;
  }
}

TEST(TickPace, slow_commits_do_not_add_up_at_each_tick) {
  const std::vector<MonoTime> commits = commits_of(100, [] { return Millis(35); });
  EXPECT_LT(commits[20 + 4 * 15] - commits[20], Millis(15'700));
}

TEST(TickPace, the_first_lease_of_an_idle_store_does_not_wait_for_its_past) {
  TickPace pace;
  pace.see({.tick = 400}, MonoTime() + Millis(1'000), std::nullopt);
  pace.see({.tick = 400, .leases = 1}, MonoTime() + Millis(1'100), std::nullopt);
  EXPECT_EQ(pace.next_at(), MonoTime() + Millis(1'000) + kTickTime);
}

}  // namespace
}  // namespace flux::server::etcd
