// Goal: a quota is divided fairly, and a node keeps to its share of the rate.
#include "node/upkeep/quota_ledger.h"
#include <gtest/gtest.h>

namespace flux::node {
namespace {

TEST(FairLevel, small_amounts_stay_whole_and_the_others_share_the_rest) {
  EXPECT_EQ(fair_level({500, 10, 70}, 100), 45);
  EXPECT_EQ(fair_level({60, 60}, 100), 50);
  EXPECT_EQ(fair_level({10, 20}, 100), 90);
  EXPECT_EQ(fair_level({}, 100), 100);
}

TEST(RateLimit, an_idle_time_saves_only_a_short_burst_and_a_refusal_costs_nothing) {
  api::RateLimit limit;
  limit.set_rate(1'000);
  const MonoTime now = MonoTime() + Millis(60'000);
  EXPECT_EQ(limit.reserve(600, now, Millis(0)), Micros(0));
  EXPECT_EQ(limit.reserve(1'000, now, Millis(499)), Millis(500));
  EXPECT_EQ(limit.reserve(1, now, Millis(500)), Millis(500));
  EXPECT_EQ(limit.take_demand(now).requests, 601U);
  EXPECT_TRUE(limit.take_demand(now).has_waited);
  EXPECT_FALSE(limit.take_demand(now + Millis(502)).has_waited);
}

}  // namespace

}  // namespace flux::node
