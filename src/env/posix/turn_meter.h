// Finds the longest turns of a loop, and the activity that took most of each.
//
// A turn is measured in the processor time of its thread, so a machine that is short of processors does not count.
//
// Belongs to the loop's thread, except for longest() and running().
#pragma once

#include <atomic>
#include <ctime>
#include <deque>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include "env/loop.h"

namespace flux::env {

struct LongTurn {
  Micros length{0};      // 0: no turn was long enough to be measured
  std::string activity;  // as in "applying an entry of group 3"
};

class TurnMeter {
 public:
  // Turns are remembered for this time.
  static constexpr Micros kRemembered = Millis(600'000);

  // Call it on the thread that runs the next turns.
  void take_thread();
  void begin_turn(const Activity& first);
  // Returns the activity so far.
  Activity set_activity(const Activity& next);
  void end_turn();

  // The longest turn that has ended within this time. Thread-safe.
  LongTurn longest(Micros within) const;
  // These two are thread-safe.
  RunningTurn running() const;
  Micros thread_time() const;

 private:
  void remember(Micros now, Micros length);

  Activity activity_;
  Micros activity_began_{0};  // by the coarse clock
  Micros turn_began_{0};
  std::vector<std::pair<Activity, Micros>> times_;  // of this turn
  // The newest reading of the thread's processor time, and when it was taken.
  Micros processor_time_{0};
  Micros read_at_{0};

  std::atomic<Micros> running_since_{Micros(0)};  // 0: between turns
  std::atomic<clockid_t> thread_clock_{CLOCK_THREAD_CPUTIME_ID};

  mutable std::mutex mutex_;
  // Guarded by mutex_. By the time of their end. Invariant: each is longer than all later ones.
  std::deque<std::pair<Micros, LongTurn>> longest_;
};

}  // namespace flux::env
