// A circuit breaker (Nygard, "Release It!", chapter 5): refuses requests at once while their target fails, so that they
// neither wait in vain nor add to its load.
//
// The breaker opens when at least half of at least 20 requests of the last 10 seconds have failed. After a second it
// lets one request through as a probe. A success closes it. A failure opens it for twice as long, up to 10 seconds.
//
// Not thread-safe.
#pragma once

#include <array>
#include <cstdint>

#include "base/types.h"

namespace flux::client {

class CircuitBreaker {
 public:
  // Callers count a request as failed if it has no answer after this time.
  static constexpr Micros kPatience = Millis(1'000);

  enum class Admission : uint8_t { kRefused, kAdmitted, kProbe };
  Admission admit(MonoTime now);
  // Reports the end of a request that was not refused. A probe that is never reported is replaced after kPatience.
  void record(MonoTime now, Admission admission, bool failed);

  bool is_open() const { return pause_ != Micros(); }

 private:
  struct Second {
    int64_t number = 0;
    uint32_t requests = 0;
    uint32_t failures = 0;
  };
  void open(MonoTime now, Micros pause);

  std::array<Second, 10> window_;
  Micros pause_{0};  // between two probes; zero: closed
  MonoTime next_probe_;
};

}  // namespace flux::client
