// Counts how long requests take, in the buckets of a histogram for Prometheus.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <numeric>
#include <utility>

#include "base/histogram.h"
#include "base/types.h"

namespace flux::server {

// A sum that one thread adds to and any thread reads. Adding costs no more than for a plain number.
class Tally {
 public:
  void add(uint64_t amount) { sum_.store(sum_.load(std::memory_order_relaxed) + amount, std::memory_order_relaxed); }
  uint64_t value() const { return sum_.load(std::memory_order_relaxed); }

 private:
  std::atomic<uint64_t> sum_ = 0;
};

// The upper bounds of the buckets. One more bucket takes all longer times.
inline constexpr std::array<uint64_t, 16> kTimeBoundsUs = {100,       250,       500,       1'000,     2'500,   5'000,
                                                           10'000,    25'000,    50'000,    100'000,   250'000, 500'000,
                                                           1'000'000, 2'500'000, 5'000'000, 10'000'000};

struct TimeBuckets {
  std::array<uint64_t, kTimeBoundsUs.size() + 1> counts = {};  // each time is in one bucket only
  uint64_t sum_us = 0;

  static TimeBuckets of(const Histogram& micros) {
    TimeBuckets times{.sum_us = micros.sum()};
    uint64_t below = 0;
    for (size_t i = 0; i < times.counts.size(); ++i) {
      const uint64_t up_to = i < kTimeBoundsUs.size() ? micros.count_up_to(kTimeBoundsUs[i]) : micros.count();
      times.counts[i] = up_to - std::exchange(below, up_to);
    }
    return times;
  }

  uint64_t count() const { return std::accumulate(counts.begin(), counts.end(), uint64_t{0}); }

  // Interpolates within a bucket, as Prometheus does. 0 only if there are no times.
  uint64_t quantile_us(double share) const {
    double rank = share * static_cast<double>(count());
    for (size_t i = 0; i < kTimeBoundsUs.size(); ++i) {
      const auto here = static_cast<double>(counts[i]);
      if (here > 0 && rank <= here) {
        const uint64_t low = i == 0 ? 1 : kTimeBoundsUs[i - 1];
        return low + static_cast<uint64_t>(static_cast<double>(kTimeBoundsUs[i] - low) * rank / here);
      }
      rank -= here;
    }
    return counts.back() == 0 ? 0 : kTimeBoundsUs.back();
  }
};

// One loop records; any thread reads.
class RequestTimes {
 public:
  void record(Micros took) {
    const auto micros = static_cast<uint64_t>(took.count());
    size_t bucket = 0;
    while (bucket < kTimeBoundsUs.size() && micros > kTimeBoundsUs[bucket]) ++bucket;
    counts_[bucket].add(1);
    sum_us_.add(micros);
  }
  void add_to(TimeBuckets& total) const {
    for (size_t i = 0; i < counts_.size(); ++i) total.counts[i] += counts_[i].value();
    total.sum_us += sum_us_.value();
  }

 private:
  std::array<Tally, kTimeBoundsUs.size() + 1> counts_;
  Tally sum_us_;
};

}  // namespace flux::server
