// Goal: through crashes and moves, a quota refuses only a full keyspace, a refused write has no effect, and a cache
// loses only what is too much.
#include <gtest/gtest.h>

#include "scenario_shards.h"

namespace flux::sim {
namespace {

class QuotaScenario : public ::testing::TestWithParam<uint64_t> {
 protected:
  static constexpr uint64_t kKeysMax = 100;

  void SetUp() override {
    balance(nodes, "off");
    ASSERT_TRUE(nodes.change(0, api::SetQuota{.keyspace = "default", .keys = kKeysMax}).status.ok());
  }

  // Writes a new key every 20 ms, while shards move and nodes lose their power.
  void fill(size_t count) {
    for (size_t i = 0; i < count; ++i, nodes.pass(Millis(20))) {
      if (i % 25 == 0) disturb();
      const Status status = nodes.put(rng.below(3), std::to_string(outcomes.size()), "v");
      outcomes.push_back(status.code());
    }
    wait_quiet(nodes);
    nodes.pass(Millis(3'000));
  }

  void disturb() {
    const bool is_up = shards_of(nodes, 0, kOne).size() >= 2;
    const std::vector<ShardId> shards = shards_of(nodes, 0, is_up ? kOne : kTwo);
    if (!shards.empty()) nodes.begin_change(0, api::MoveShard{shards[0], is_up ? kTwo : kOne});
    if (rng.chance(0.5)) return;
    nodes.pass(Millis(rng.below(100)));
    const size_t victim = rng.below(3);
    nodes.crash(victim);
    ASSERT_TRUE(nodes.start(victim).ok());
    nodes.pass(Millis(500));
  }

  // Also checks that all nodes know this number.
  uint64_t count_keys() {
    uint64_t keys = 0;
    for (size_t i = 0; i < outcomes.size(); ++i) keys += exists(i) ? 1U : 0U;
    for (size_t i = 0; i < nodes.size(); ++i) {
      const api::QuotaUse use = nodes.node(i).admin(0).quotas().at(0);
      EXPECT_TRUE(use.is_complete);
      EXPECT_EQ(use.used.keys, keys);
    }
    return keys;
  }

  bool exists(size_t number) { return nodes.get(0, std::to_string(number)).value.has_value(); }

  Rng rng{GetParam()};
  Nodes nodes{GetParam(), 3, with(2, 3, 4)};
  std::vector<ErrorCode> outcomes;  // by key
};

TEST_P(QuotaScenario, only_a_full_keyspace_refuses_and_it_stays_full) {
  fill(3 * kKeysMax);
  EXPECT_LE(count_keys(), kKeysMax + kKeysMax / 4);
  uint64_t keys = 0;
  for (size_t i = 0; i < outcomes.size(); keys += exists(i++) ? 1U : 0U) {
    EXPECT_TRUE(outcomes[i] != ErrorCode::kOk || exists(i)) << i;
    EXPECT_TRUE(outcomes[i] != ErrorCode::kOutOfMemory || (keys >= kKeysMax && !exists(i))) << i;
  }
}

TEST_P(QuotaScenario, a_cache_evicts_only_beyond_its_quota) {
  ASSERT_TRUE(nodes.change(0, api::SetEviction{"default", api::EvictionPolicy::kAllKeysLru}).status.ok());
  fill(kKeysMax - 1);
  for (size_t i = 0; i < outcomes.size(); ++i) EXPECT_TRUE(outcomes[i] != ErrorCode::kOk || exists(i)) << i;
  fill(2 * kKeysMax);
  EXPECT_EQ(std::ranges::count(outcomes, ErrorCode::kOutOfMemory), 0);
  EXPECT_LE(count_keys(), kKeysMax);
  EXPECT_GE(count_keys(), kKeysMax * 3 / 4);
}

TEST_P(QuotaScenario, a_cache_keeps_its_keys_when_one_group_gets_them_all) {
  ASSERT_TRUE(nodes.change(0, api::SetEviction{"default", api::EvictionPolicy::kAllKeysLru}).status.ok());
  while (outcomes.size() < kKeysMax - 5) outcomes.push_back(nodes.put(0, std::to_string(outcomes.size()), "v").code());
  nodes.pass(Millis(1'000));
  for (const ShardId shard : shards_of(nodes, 0, kTwo)) begin_move(nodes, shard, kOne);
  fill(0);
  EXPECT_EQ(count_keys(), outcomes.size());
}

INSTANTIATE_TEST_SUITE_P(Seeds, QuotaScenario, ::testing::Range<uint64_t>(1, 13));

// A scan that has taken long is followed by a far longer pause, unless writes come near to the quota.
TEST(Scenario, large_writes_shorten_the_pause_between_the_scans_of_a_quota) {
  Nodes nodes(81, 1, [](size_t, node::NodeOptions& options) { options.engine = node::EngineKind::kRocksDb; });
  ASSERT_TRUE(nodes.change(0, api::SetQuota{.keyspace = "default", .bytes = 1'000'000}).status.ok());
  nodes.pass(Millis(1'000));
  const auto account = nodes.replica(0).admission().quotas().accounts.get()->begin()->second;
  node::QuotaGuard& guard = nodes.replica(0).writes().quotas();
  const auto measure = [&](Micros takes) {
    std::optional<uint64_t> bytes;
    nodes.in_turn(0, [&] {
      if (takes > Micros(0)) nodes.loop(0).stall(2, takes);
      bytes = guard.measure(*account).bytes;
    });
    return bytes.value();
  };
  ASSERT_TRUE(nodes.put(0, "k", "v").ok());
  measure(Millis(10));
  ASSERT_TRUE(nodes.put(0, "k", std::string(1'000, 'v')).ok());
  nodes.pass(Millis(100));
  EXPECT_LT(measure(Micros(0)), 1'000U);
  ASSERT_TRUE(nodes.put(0, "k", std::string(300'000, 'v')).ok());
  EXPECT_GE(measure(Micros(0)), 300'000U);
}

TEST(Scenario, writes_wait_for_the_scan_of_a_quota_although_its_thread_is_held_up) {
  Nodes nodes(82, 1, [](size_t, node::NodeOptions& options) { options.engine = node::EngineKind::kRocksDb; });
  ASSERT_TRUE(nodes.change(0, api::SetQuota{.keyspace = "default", .bytes = 2'000'000}).status.ok());
  ASSERT_TRUE(nodes.put(0, "source", std::string(20'000, 'v')).ok());
  nodes.pass(Millis(1'000));
  nodes.watch([&] { nodes.loop(0).stall(30, Millis(20)); });
  std::vector<Pending<api::WriteReply>> copies;
  for (int number = 0; number < 400; ++number)
    copies.push_back(nodes.begin_write(0, {api::Copy{.source = "source", .destination = std::to_string(number)}}));
  ASSERT_TRUE(
      nodes.until([&] { return std::ranges::all_of(copies, [](const auto& each) { return each->has_value(); }); }));
  const auto made = std::ranges::count_if(copies, [](const auto& each) { return (*each)->status.ok(); });
  EXPECT_GE(made, 95);
  EXPECT_LE(made, 125);
}

}  // namespace

}  // namespace flux::sim
