// Lets the gathered writes of all replicas of a worker go on together, or their reads. They then share a sync, and a
// packet to each peer (docs/design/0011-groups-of-requests.md). A round in which they go on is a beat.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <cstddef>
#include <utility>

#include "base/types.h"
#include "node/replica/grouping.h"

namespace flux::node {

class Rhythm {
 public:
  // The part of one replica.
  struct Load {
    size_t gathered = 0;  // requests that could go on now
    bool has_under_way = false;
    size_t requests = 0;  // all that wait, of any kind
  };
  // Replaces a part that was counted by its present value. A part begins and ends empty.
  void count(Load& counted, const Load& present) {
    gathered_ += present.gathered - counted.gathered;
    under_way_ += size_t{present.has_under_way} - size_t{counted.has_under_way};
    requests_ += present.requests - counted.requests;
    counted = present;
  }

  // `log_cycle`: how long a write and sync of the log takes.
  MonoTime next_beat(Micros log_cycle) const {
    if (gathered_ == 0) return MonoTime::infinite();
    return under_way_ > 0 ? grouping_.waits_for_group_until(requests_, log_cycle)
                          : grouping_.waits_for_clients_until(gathered_);
  }
  // Decides whether the round that begins is a beat.
  void begin_round(MonoTime now, Micros log_cycle) { is_beat_ = next_beat(log_cycle) <= now; }
  // True until the gathered requests have had their chance to go on.
  bool is_beat() const { return is_beat_; }
  void end_beat() { is_beat_ = false; }
  void end_round(MonoTime now) {
    if (std::exchange(told_, requests_) != requests_) grouping_.waiting(now, requests_);
  }

  // Requests go on. Those that cannot wait for a beat must not put it off for the others.
  void begun(MonoTime now) {
    if (is_beat_) grouping_.begun(now);
  }
  void answered(MonoTime now, size_t requests) { grouping_.answered(now, requests, gathered_); }

 private:
  Grouping grouping_;
  size_t gathered_ = 0;
  size_t under_way_ = 0;  // parts that have some
  size_t requests_ = 0;
  size_t told_ = 0;  // the requests of which grouping_ knows
  bool is_beat_ = false;
};

}  // namespace flux::node
