// Decides when a keeper may send the next tick of a store that has leases.
//
// A lease of S seconds is granted before some tick n commits, and ends with the tick n + 4 S. So it ends no sooner than
// promised if that tick is sent S seconds after n was seen. Leases have at least two seconds, and each such span is a
// sum of spans of two and of three seconds. A slow commit thus delays the store's time once in two seconds, and not at
// each tick.
#pragma once

#include <deque>

#include "server/etcd/options.h"

namespace flux::server::etcd {

class TickPace {
 public:
  // The store has this head. `sent_at`: when this keeper has sent the command that may have brought its tick.
  void see(const store::Head& head, MonoTime now, std::optional<MonoTime> sent_at) {
    const uint64_t tick = head.tick;
    if (!seen_.empty() && tick < seen_.back().tick) forget();
    if (head.leases == 0) without_leases_ = tick;
    if (!seen_.empty() && tick == seen_.back().tick) return;
    seen_.push_back({tick, now});
    began_at_ = sent_at.value_or(now);
    while (seen_.front().tick + kSpans.back() < tick) seen_.pop_front();
  }
  // For another store, whose ticks are not those that were seen.
  void forget() { seen_.clear(), without_leases_ = 0; }

  // These two REQUIRE a call of see().
  MonoTime seen_at() const { return seen_.back().at; }
  MonoTime next_at() const {
    const uint64_t next = seen_.back().tick + 1;
    MonoTime at = began_at_ + kTickTime;
    for (const uint64_t span : kSpans) {
      if (next <= without_leases_ + span) continue;
      const auto first = std::ranges::lower_bound(seen_, next - span, {}, &Sight::tick);
      at = std::max(at, first->at + kTickTime * static_cast<int64_t>(span));
    }
    return at;
  }

 private:
  struct Sight {
    uint64_t tick = 0;
    MonoTime at;
  };
  static constexpr std::array<uint64_t, 2> kSpans = {2 * store::kTicksInSecond, 3 * store::kTicksInSecond};

  std::deque<Sight> seen_;  // ascending
  MonoTime began_at_;
  uint64_t without_leases_ = 0;  // all leases were granted at this tick or later
};

}  // namespace flux::server::etcd
