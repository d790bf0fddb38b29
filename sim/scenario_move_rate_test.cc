// Goal: the copy of a shard keeps to its rate, gives way where everything is slow, and still comes to an end.
#include <gtest/gtest.h>

#include <algorithm>

#include "scenario_shards.h"
#include "types/testing/words.h"

namespace flux::sim {
namespace {

using node::PeerMessage;

// A move takes as long as its rate allows, and clients do not wait for it.
TEST(ScenarioMoveRate, a_copy_keeps_to_its_rate) {
  constexpr uint64_t kRate = 100'000;
  Nodes nodes(119, 3, [](size_t, node::NodeOptions& options) {
    options.groups = 2;
    options.replication = 3;
    options.shards = 2;
    options.shard_chunk_bytes = 4'000;
    options.move_bytes_per_second = kRate;
  });
  balance(nodes, "off");
  const ShardId shard = shards_of(nodes, 0, kOne).front();
  uint64_t bytes = 0;
  for (int i = 0; bytes < 3 * kRate; ++i) {
    const std::string key = "k" + std::to_string(i);
    ASSERT_TRUE(nodes.put(0, key, std::string(3'000, 'v')).ok());
    if (nodes.cluster_state(0)->routes->group_of(key) == kOne) bytes += 3'000;
  }
  Clients clients(nodes);
  clients.run(Millis(200));
  const MonoTime began = nodes.world().now();
  const uint64_t plan = begin_move(nodes, shard, kTwo);
  clients.until([&] { return nodes.plan_state(0, plan) == ctrl::PlanState::kDone; });
  const double seconds = static_cast<double>((nodes.world().now() - began).count()) / 1e6;
  EXPECT_GE(seconds, 2.8);
  EXPECT_LE(seconds, 5.0);
  EXPECT_EQ(clients.errors(), 0u) << clients.first_error();
  EXPECT_LT(clients.slowest(), Millis(500));
}

// The jobs of the queue are always ahead of a copy that keeps to the rate.
TEST(ScenarioMoveRate, a_queue_that_is_faster_than_the_rate_moves) {
  using types::testing::parse_line;
  Nodes nodes(121, 3, [](size_t i, node::NodeOptions& options) {
    with(2, 3, 2)(i, options);
    options.shard_chunk_bytes = 4'000;
    options.move_bytes_per_second = 10'000;
  });
  balance(nodes, "off");
  std::string queue = "q";
  while (nodes.cluster_state(0)->routes->group_of(queue) != kOne) queue += 'q';
  const types::testing::Line push = {"rpush", queue, std::string(1'000, 'j')}, pop = {"lpop", queue};
  for (int i = 0; i < 40; ++i) ASSERT_TRUE(nodes.write(0, {parse_line(push).operation()}).status.ok());
  const MonoTime began = nodes.world().now();
  const uint64_t plan = begin_move(nodes, shards_of(nodes, 0, kOne).front(), kTwo);
  while (nodes.plan_state(0, plan) != ctrl::PlanState::kDone) {
    ASSERT_LT(nodes.world().now() - began, Millis(15'000));
    ASSERT_TRUE(nodes.write(0, {parse_line(push).operation(), parse_line(pop).operation()}).status.ok());
    nodes.pass(Millis(20));
  }
  const api::WriteReply length = nodes.write(0, {parse_line({"llen", queue}).operation()});
  EXPECT_EQ(types::testing::leaves_of(length.results.at(0).value).at(0), "40");
}

// Each new value has new parts, and they lie ahead of those that were copied.
TEST(ScenarioMoveRate, a_value_that_is_replaced_faster_than_the_rate_moves) {
  Nodes nodes(122, 3, [](size_t i, node::NodeOptions& options) {
    with(2, 3, 2)(i, options);
    options.shard_chunk_bytes = 4'000;
    options.move_bytes_per_second = 10'000;
  });
  balance(nodes, "off");
  std::string key = "k";
  while (nodes.cluster_state(0)->routes->group_of(key) != kOne) key += 'k';
  std::string value(100'000, 'a');
  const auto replace = [&] {
    ++value[0];
    return nodes.write(0, {api::Delete{.key = key}, api::Append{.key = key, .value = value}}).status.ok();
  };
  ASSERT_TRUE(replace());
  const MonoTime began = nodes.world().now();
  const uint64_t plan = begin_move(nodes, shards_of(nodes, 0, kOne).front(), kTwo);
  while (nodes.plan_state(0, plan) != ctrl::PlanState::kDone) {
    ASSERT_LT(nodes.world().now() - began, Millis(15'000));
    ASSERT_TRUE(replace());
    nodes.pass(Millis(500));
  }
  EXPECT_TRUE(nodes.get(0, key).value == value);
}

// Clients write to a shard faster than its rate. The rate only limits the copy of the data that existed before. Later
// changes follow without a limit, so the copy comes to an end.
TEST(ScenarioMoveRate, a_copy_catches_up_with_more_than_its_rate) {
  Nodes nodes(147, 3, [](size_t, node::NodeOptions& options) {
    options.groups = 2;
    options.replication = 3;
    options.shards = 2;
    options.shard_chunk_bytes = 4'000;
    options.move_bytes_per_second = 20'000;
  });
  balance(nodes, "off");
  const ShardId shard = shards_of(nodes, 0, kOne).front();
  std::vector<std::string> keys;
  for (int i = 0; keys.size() < 20; ++i) {
    const std::string key = "k" + std::to_string(i);
    if (nodes.cluster_state(0)->routes->group_of(key) == kOne) keys.push_back(key);
  }
  for (const std::string& key : keys) ASSERT_TRUE(nodes.put(0, key, std::string(1'000, 'v')).ok());
  const uint64_t plan = begin_move(nodes, shard, kTwo);
  const MonoTime began = nodes.world().now();
  uint64_t written = 0;
  for (; nodes.plan_state(0, plan) != ctrl::PlanState::kDone && written < 20'000'000; written += 1'000) {
    ASSERT_TRUE(nodes.put(0, keys[written / 1'000 % keys.size()], std::string(1'000, 'w')).ok());
  }
  EXPECT_EQ(nodes.plan_state(0, plan), ctrl::PlanState::kDone);
  const uint64_t rate = written * 1'000'000 / static_cast<uint64_t>((nodes.world().now() - began).count());
  EXPECT_GT(rate, 2U * 20'000) << "or this shows nothing";
}

// A copy works a fifth of the time, so it slows down when everything is slow. Without a limit it works all the time.
TEST(ScenarioMoveRate, a_copy_rests_longer_where_it_is_slow) {
  const auto pace = [](uint64_t rate, Micros slower) {
    Nodes nodes(148, 6, [rate](size_t node, node::NodeOptions& options) {
      with(2, 3, 4)(node, options);
      options.shard_chunk_bytes = 1'000;
      options.move_bytes_per_second = rate;
    });
    balance(nodes, "off");
    const ShardId shard = shards_of(nodes, 0, kOne).front();
    for (int i = 0; i < 200; ++i) EXPECT_TRUE(nodes.put(0, "k" + std::to_string(i), std::string(500, 'v')).ok());
    for (size_t i = 0; i < nodes.size(); ++i) {
      for (size_t j = 0; j < nodes.size(); ++j) nodes.world().slow_link(nodes.host_id(i), nodes.host_id(j), slower);
    }
    std::vector<MonoTime> asked;
    nodes.network().set_tap([&](Passing& passing) {
      if (is(passing, PeerMessage::kShardPull)) asked.push_back(nodes.world().now());
      return Fate::kPass;
    });
    const uint64_t plan = begin_move(nodes, shard, kTwo);
    nodes.until([&] { return nodes.plan_state(0, plan) == ctrl::PlanState::kDone; });
    std::vector<Micros> gaps;
    for (size_t i = 1; i < asked.size(); ++i) gaps.push_back(asked[i] - asked[i - 1]);
    EXPECT_GT(gaps.size(), 8U);
    std::sort(gaps.begin(), gaps.end());
    return gaps[gaps.size() / 2];
  };
  // Two round trips: the chunk to the destination, and from there to its followers.
  const Micros slow = Millis(10);
  EXPECT_GT(pace(1_GiB, slow), 5 * 4 * slow);
  EXPECT_LT(pace(1_GiB, Micros(0)), 4 * slow);
  EXPECT_LT(pace(0, slow), 2 * 4 * slow);
}

// One chunk took four seconds because of a fault that is over: the copy must not pause for sixteen seconds.
TEST(ScenarioMoveRate, a_copy_does_not_rest_for_long) {
  Nodes nodes(149, 6, [](size_t node, node::NodeOptions& options) {
    with(2, 3, 4)(node, options);
    options.shard_chunk_bytes = 1'000;
    options.move_bytes_per_second = 1_GiB;
  });
  balance(nodes, "off");
  for (int i = 0; i < 200; ++i) ASSERT_TRUE(nodes.put(0, "k" + std::to_string(i), std::string(500, 'v')).ok());
  bool trouble = false;
  int asked = 0;
  nodes.network().set_tap([&](Passing& passing) {
    if (is(passing, PeerMessage::kShardPull) && ++asked == 3) trouble = true;
    GroupId group;
    return trouble && raft_message(passing, group) && group == kTwo ? drop_append_results(passing) : Fate::kPass;
  });
  const uint64_t plan = begin_move(nodes, shards_of(nodes, 0, kOne).front(), kTwo);
  nodes.until([&] { return trouble; });
  nodes.pass(Millis(4'000));
  EXPECT_EQ(asked, 3);
  trouble = false;
  const MonoTime over = nodes.world().now();
  nodes.until([&] { return nodes.plan_state(0, plan) == ctrl::PlanState::kDone; });
  EXPECT_LT(nodes.world().now() - over, Millis(6'000));
}

}  // namespace
}  // namespace flux::sim
