// The FLUSHALLs of a run. A check asks here before it calls a missing key lost, or a present key erased.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>

#include "history/operation.h"
#include "world.h"

namespace flux::sim {

class Flushes {
 public:
  // Is called before the first one is sent.
  std::function<void()> on_first;

  void begin() {
    if (news_ == 0 && on_first) on_first();
    ++open_, ++news_;
  }
  // One of unknown outcome stays open.
  void end(history::Outcome outcome, MonoTime sent, MonoTime now) {
    if (outcome == history::Outcome::kUnknown) return;
    --open_, ++news_;
    if (outcome == history::Outcome::kFailed) return;
    last_end_ = now;
    last_sure_ = std::max(last_sure_, sent);
  }
  // The cluster is at rest, so no request is under way any more.
  void end_all(MonoTime now) {
    if (open_ > 0) open_ = 0, ++news_, last_end_ = now;
  }

  // Whether a write that was sent at this time may be erased.
  bool may_follow(MonoTime sent) const { return open_ > 0 || last_end_ > sent; }
  // Whether a write that was answered at this time must be erased.
  bool must_follow(MonoTime answered) const { return last_sure_ > answered; }
  // Changes whenever a flush begins or ends.
  uint64_t news() const { return news_; }

 private:
  uint64_t open_ = 0;
  uint64_t news_ = 0;
  MonoTime last_end_;
  MonoTime last_sure_;  // when the newest one that was acknowledged was sent
};

}  // namespace flux::sim
