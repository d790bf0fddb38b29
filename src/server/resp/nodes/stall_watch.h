// Tells whether a loop has lately stood still for so long that other nodes have stopped waiting for it.
//
// Belongs to that loop. Any thread may call is_steady().
#pragma once

#include <atomic>

#include "env/scoped_timer.h"

namespace flux::server::resp {

class StallWatch {
 public:
  // A pause of `stall` counts until `recovery` after its end.
  StallWatch(env::Loop& loop, Micros stall, Micros recovery) : loop_(loop), stall_(stall), recovery_(recovery) {}

  // While the watch is off, the loop counts as steady. It begins as after a pause, because it may just have missed one.
  void set_on(bool is_on) {
    if (!is_on) return timer_.cancel(), void(steady_until_ = MonoTime::infinite());
    if (steady_until_.load() == MonoTime::infinite()) steady_until_ = MonoTime(), beat();
  }
  bool is_steady(MonoTime now) const { return now < steady_until_.load() && now >= steady_from_.load(); }

 private:
  void beat() {
    const MonoTime now = loop_.precise_now();
    if (now >= steady_until_.load()) steady_from_ = now + recovery_;
    steady_until_ = now + stall_;
    timer_.start(stall_ / 4, [this] { beat(); });
  }

  env::Loop& loop_;
  const Micros stall_;
  const Micros recovery_;
  std::atomic<MonoTime> steady_from_ = MonoTime();
  std::atomic<MonoTime> steady_until_ = MonoTime::infinite();
  env::ScopedTimer timer_{loop_};
};

}  // namespace flux::server::resp
