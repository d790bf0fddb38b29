// A timer that is cancelled when it is destroyed, so its task may use the object that owns the timer.
#pragma once

#include <utility>

#include "env/loop.h"

namespace flux::env {

// Belongs to its loop, which must outlive it.
class ScopedTimer {
 public:
  explicit ScopedTimer(Loop& loop) : loop_(loop) {}
  ~ScopedTimer() { cancel(); }
  ScopedTimer(const ScopedTimer&) = delete;
  ScopedTimer& operator=(const ScopedTimer&) = delete;

  // Replaces the task that has not run yet, if there is one.
  void start(Micros delay, Task task) {
    cancel();
    id_ = loop_.call_after(delay, std::move(task));
  }
  void cancel() { loop_.cancel(std::exchange(id_, {})); }

 private:
  Loop& loop_;
  TimerId id_;
};

}  // namespace flux::env
