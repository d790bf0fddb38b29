// Sizes, times and the progress of long work, as people read them.
#pragma once

#include <cstdint>
#include <deque>
#include <string>
#include <utility>

#include "base/types.h"

namespace flux {

// "2026-01-31T12:00:00.123Z", which parse_date_time() reads.
std::string date_time_text(WallMillis time);
// "0 B", "1.5 KiB", "20.0 GiB".
std::string human_bytes(double bytes);
// "4 s", "3 min 20 s", "2 h 5 min".
std::string human_duration(double seconds);

// The growth rate of a count, from samples of the last ten seconds.
class Rate {
 public:
  // `seconds` must never decrease. If the count does, the rate begins anew.
  void add(double seconds, uint64_t count);
  // 0: the samples span less than a second, or the count does not grow.
  double per_second() const;

 private:
  std::deque<std::pair<double, uint64_t>> samples_;
};

// From 0 to 100; 0 if `total` is 0.
uint64_t percent(uint64_t done, uint64_t total);
// For example "35.0 MiB of 1.2 GiB (2%), 12.0 MiB/s, about 1 min 40 s left"; unknown parts are left out.
std::string progress_text(uint64_t done, uint64_t total, double per_second);

}  // namespace flux
