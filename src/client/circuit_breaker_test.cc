// Goal: a breaker opens only for many recent failures, and only a probe closes it.
#include "client/circuit_breaker.h"

#include <gtest/gtest.h>

namespace flux::client {
namespace {

class CircuitBreakerTest : public ::testing::Test {
 protected:
  using Admission = CircuitBreaker::Admission;
  void requests(int count, bool failed) {
    for (int i = 0; i < count; ++i) breaker.record(now, Admission::kAdmitted, failed);
  }
  CircuitBreaker breaker;
  MonoTime now{Millis(100'000)};
};

TEST_F(CircuitBreakerTest, opens_when_half_of_the_requests_fail) {
  requests(30, false);
  requests(29, true);
  EXPECT_EQ(breaker.admit(now), Admission::kAdmitted);
  requests(1, true);
  EXPECT_EQ(breaker.admit(now), Admission::kRefused);
}

TEST_F(CircuitBreakerTest, needs_twenty_requests_within_ten_seconds) {
  requests(19, true);
  now = now + Millis(11'000);
  requests(19, true);
  EXPECT_FALSE(breaker.is_open());
  now = now + Millis(9'000);
  requests(1, true);
  EXPECT_TRUE(breaker.is_open());
}

TEST_F(CircuitBreakerTest, probes_come_ever_later_until_one_succeeds) {
  requests(20, true);
  requests(5, false);  // these began before it opened
  for (const int seconds : {1, 2, 4, 8, 10, 10}) {
    now = now + Millis(seconds * 1'000);
    EXPECT_EQ(breaker.admit(now - Micros(1)), Admission::kRefused);
    EXPECT_EQ(breaker.admit(now), Admission::kProbe);
    EXPECT_EQ(breaker.admit(now), Admission::kRefused);
    breaker.record(now, Admission::kProbe, true);
  }
  now = now + Millis(10'000);
  breaker.record(now, breaker.admit(now), false);
  EXPECT_EQ(breaker.admit(now), Admission::kAdmitted);
}

}  // namespace
}  // namespace flux::client
