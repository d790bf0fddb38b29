#include "client/circuit_breaker.h"

#include <algorithm>

namespace flux::client {
namespace {

constexpr uint32_t kRequestsToJudge = 20;
// A group has a new leader within a second, so a longer first pause would outlast the failure.
constexpr Micros kOpenFirst = Millis(1'000);
constexpr Micros kOpenMost = Millis(10'000);

}  // namespace

CircuitBreaker::Admission CircuitBreaker::admit(MonoTime now) {
  if (!is_open()) return Admission::kAdmitted;
  if (now < next_probe_) return Admission::kRefused;
  next_probe_ = now + kPatience;
  return Admission::kProbe;
}

void CircuitBreaker::record(MonoTime now, Admission admission, bool failed) {
  if (is_open()) {
    if (admission != Admission::kProbe) return;  // the request began before the breaker opened
    if (failed) return open(now, std::min(pause_ * 2, kOpenMost));
    *this = {};
    return;
  }
  const int64_t number = (now - MonoTime()) / Millis(1'000);
  Second& present = window_[static_cast<size_t>(number) % window_.size()];
  if (present.number != number) present = {.number = number};
  ++present.requests;
  if (!failed) return;
  ++present.failures;
  Second sum;
  for (const Second& second : window_) {
    if (number - second.number >= std::ssize(window_)) continue;
    sum.requests += second.requests;
    sum.failures += second.failures;
  }
  if (sum.requests >= kRequestsToJudge && sum.failures * 2 >= sum.requests) open(now, kOpenFirst);
}

void CircuitBreaker::open(MonoTime now, Micros pause) {
  pause_ = pause;
  next_probe_ = now + pause;
}

}  // namespace flux::client
