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
  void end(history::Outcome outcome, MonoTime sent, MonoTime now) {
    --open_, ++news_;
    if (outcome == history::Outcome::kFailed) return;
    last_end_ = now;
    if (outcome == history::Outcome::kOk) last_sure_ = std::max(last_sure_, sent);
    if (outcome == history::Outcome::kUnknown) has_doubt_ = true;
  }
  // A group has erased a range of keys. That may be a flush of unknown outcome, which can come at any time.
  void note_erasure(MonoTime now) {
    if (has_doubt_) last_end_ = now, ++news_;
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
  bool has_doubt_ = false;
  MonoTime last_end_;
  MonoTime last_sure_;  // when the newest one that was acknowledged was sent
};

}  // namespace flux::sim
