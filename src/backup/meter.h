// Logs the progress of long work every few seconds. Short work logs nothing.
#pragma once

#include <algorithm>
#include <chrono>
#include <string>

#include "base/log.h"
#include "base/progress.h"

namespace flux::backup {

class Meter {
 public:
  // `total`: an estimate of the bytes; 0 if there is none.
  Meter(std::string what, uint64_t total) : what_(std::move(what)), total_(total) { rate_.add(0, 0); }

  void add(uint64_t bytes) { set(done_ + bytes, total_); }
  void set(uint64_t done, uint64_t total) {
    constexpr double kEverySeconds = 2;
    done_ = done;
    total_ = total;
    const double seconds = std::chrono::duration<double>(std::chrono::steady_clock::now() - began_).count();
    if (seconds < logged_at_ + kEverySeconds) return;
    logged_at_ = seconds;
    rate_.add(seconds, done_);
    // Work that has passed its estimate must not look finished.
    log::info("{}: {}", what_, progress_text(done_, done_ > total_ ? 0 : total_, rate_.per_second()));
  }
  // For work in `steps` steps whose bytes are not known before. Large steps come in runs.
  void add_step(uint64_t bytes, uint64_t steps) {
    const uint64_t done = done_ + bytes, usual = std::max(bytes, done / ++steps_done_);
    set(done, done + usual * (steps - std::min(steps, steps_done_)));
  }

 private:
  std::string what_;
  uint64_t total_;
  uint64_t done_ = 0;
  uint64_t steps_done_ = 0;
  std::chrono::steady_clock::time_point began_ = std::chrono::steady_clock::now();
  double logged_at_ = 0;
  Rate rate_;
};

}  // namespace flux::backup
