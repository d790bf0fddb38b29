// The time that counted work (types/work_meter.h) holds a loop.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <algorithm>
#include <optional>

#include "env/loop.h"
#include "types/work_meter.h"

namespace flux::node {

// Most work ends before the meter calls its supervisor, and so never reads the loop's clock.
class WorkClock {
 public:
  explicit WorkClock(env::Loop& loop) : loop_(loop) {}

  void restart() { began_.reset(), steps_ = 0, elapsed_ = {}; }
  // Call it with the steps of each look of the meter. Returns elapsed().
  Micros add(uint64_t steps) {
    loop_.count_work(steps);
    const MonoTime now = loop_.precise_now();
    if (!began_) began_ = now;
    steps_ += steps;
    return elapsed_ = std::max(now - *began_, Micros(steps_ / types::WorkMeter::kStepsInMicro));
  }
  // The time from the first look to the last, or that of the steps if it is longer.
  Micros elapsed() const { return elapsed_; }

 private:
  env::Loop& loop_;
  std::optional<MonoTime> began_;
  uint64_t steps_ = 0;
  Micros elapsed_{0};
};

// Stops the work of a meter after a time, for as long as this object lives.
class WorkLimit final : private types::WorkMeter::Supervisor {
 public:
  WorkLimit(env::Loop& loop, types::WorkMeter& meter, Micros time)
      : clock_(loop), time_(time), supervision_(meter, *this) {}

  bool is_reached() const { return clock_.elapsed() >= time_; }

 private:
  bool may_go_on(uint64_t steps) override { return clock_.add(steps) < time_; }

  WorkClock clock_;
  const Micros time_;
  const types::WorkMeter::Supervision supervision_;
};

}  // namespace flux::node
