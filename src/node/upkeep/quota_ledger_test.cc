// Goal: a quota is divided fairly, and a node keeps to its share of the rate.
#include "node/upkeep/quota_ledger.h"

#include <gtest/gtest.h>

#include "ctrl/testing/controller.h"

namespace flux::node {
namespace {

TEST(FairLevel, small_amounts_stay_whole_and_the_others_share_the_rest) {
  EXPECT_EQ(fair_level({500, 10, 70}, 100), 45);
  EXPECT_EQ(fair_level({60, 60}, 100), 50);
  EXPECT_EQ(fair_level({10, 20}, 100), 90);
  EXPECT_EQ(fair_level({}, 100), 100);
}

TEST(QuotaLedger, a_measure_from_before_a_move_does_not_count) {
  ctrl::testing::Controller controller;
  controller.ok(ctrl::testing::join({1, 2}));
  controller.run();
  controller.ok(ctrl::testing::hash_keyspace("k", 4));
  controller.run();
  const KeyspaceId id = controller.config().keyspace("k")->id;
  controller.state().quotas[id] = {.keys = 100};
  const ClusterStatePtr known = make_cluster_state(controller.state(), Index(1), ClusterState());
  QuotaLedger ledger;
  const auto report = [&](uint64_t group, ConfigNum config) {
    const QuotaReport sent{.config = config, .parts = {{id, {.groups = {{GroupId(group), {.keys = 70}}}}}}};
    return ledger.take(NodeId(group), sent, *known, MonoTime(), MonoTime()).standings.at(id);
  };
  report(1, ConfigNum(known->progress.at(GroupId(1)).changed.value() - 1));
  const QuotaStanding early = report(2, known->config->num);
  EXPECT_FALSE(early.is_complete);
  EXPECT_EQ(early.others.keys, 0U);
  EXPECT_GE(early.cap.keys, 70U);
  const QuotaStanding late = report(1, known->config->num);
  EXPECT_TRUE(late.is_complete);
  EXPECT_EQ(late.others.keys, 70U);
  EXPECT_EQ(late.cap.keys, 50U);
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
