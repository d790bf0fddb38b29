// The counts of a RESP door, summed over all its loops.
#pragma once

#include <atomic>
#include <cstdint>
#include <mutex>

#include "base/counter.h"
#include "server/resp/pubsub/pubsub.h"
#include "server/resp/usage.h"

namespace flux::server::resp {

struct DoorStats {
  uint64_t connections = 0;  // open now
  uint64_t connections_accepted = 0;
  uint64_t connections_refused = 0;
  uint64_t commands = 0;
  uint64_t errors = 0;
  uint64_t protocol_errors = 0;
  uint64_t subscribers_disconnected = 0;  // by this node: they were too slow, or events were lost
  PubSubStats pubsub;
  UsageTotals usage = {};
  uint64_t blocked_clients = 0;
};

// How fast a counter has risen lately. One thread notes it, and any thread reads.
class RecentRate {
 public:
  // Call it whenever the counter is about to rise.
  void note(MonoTime now, const Counter& counter) {
    if (now >= next_) [[unlikely]]
      measure(now, counter.value());
  }
  uint64_t per_second(MonoTime now) const { return now < valid_until_.load() ? per_second_.load() : 0; }

 private:
  static constexpr Micros kWindow = Millis(500);
  void measure(MonoTime now, uint64_t count);

  MonoTime next_;
  uint64_t count_ = 0;  // at next_ - kWindow
  std::atomic<uint64_t> per_second_ = 0;
  std::atomic<MonoTime> valid_until_ = MonoTime();
};

// CONFIG RESETSTAT. Metrics must never go back, so the counters go on, and INFO subtracts what they were.
// Thread-safe.
class StatsOrigin {
 public:
  void set(DoorStats now);
  DoorStats counted_since(DoorStats now) const;

 private:
  mutable std::mutex mutex_;
  DoorStats origin_;
};

}  // namespace flux::server::resp
