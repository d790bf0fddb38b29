// Goal: a long command costs time, and nothing else: no election, no unknown outcome, no stall of other groups, and no
// long replay.
#include <gtest/gtest.h>

#include "base/testing/expect_probe.h"
#include "scenario_shards.h"
#include "types/testing/words.h"

namespace flux::sim {
namespace {

using types::testing::leaves_of;
using types::testing::Line;
using types::testing::parse_line;

class ScenarioSteady : public ::testing::Test {
 protected:
  static constexpr int kMembers = 12'000;

  // The two sets are in group 1, and `other` is a key of group 2.
  void begin(size_t size = 3, const Nodes::Adjust& adjust = nullptr) {
    nodes.emplace(601, size, [adjust](size_t i, node::NodeOptions& options) {
      with(2, 3, 2)(i, options);
      options.wal_segment_bytes = 1_MiB;
      options.snapshot_log_bytes = 1_GiB;
      if (adjust) adjust(i, options);
    });
    balance(*nodes, "off");
    tag = "{" + key_of(kOne) + "}";
    other = key_of(kTwo);
    for (const std::string set : {"a", "b"}) {
      Line line = {"sadd", tag + set};
      for (int i = 0; i < kMembers; ++i) line.push_back(set + std::to_string(i));
      ASSERT_TRUE(nodes->write(0, {parse_line(line).operation()}).status.ok());
    }
    nodes->settle(kOne);
    leader = nodes->wait_leader(kOne);
    term = nodes->status(leader, kOne).term;
    for (size_t i = 0; i < size; ++i) nodes->loop(i).step_time = Micros(20);
  }
  void expect_steady() {
    EXPECT_EQ(nodes->status(leader, kOne).term, term);
    for (size_t i = 0; i < nodes->size(); ++i) EXPECT_LE(nodes->loop(i).longest_work, Millis(50));
  }
  std::string key_of(GroupId group) {
    std::string key = "k";
    while (nodes->cluster_state(0)->routes->group_of(key) != group) key += 'k';
    return key;
  }
  Pending<api::WriteReply> begin_union(size_t through) {
    return nodes->begin_write(through, {parse_line({"sunionstore", tag + "c", tag + "a", tag + "b"}).operation()});
  }
  // Returns the first leaf of the answer, or the error.
  Pending<std::string> begin_read(size_t through, const Line& line) {
    const auto answer = std::make_shared<std::optional<std::string>>();
    nodes->in_turn(through, [&] {
      const types::Parsed parsed = parse_line(line);
      const std::string query = types::query_of(parsed.operation());
      nodes->node(through).kv(0).read(
          {.what = api::GetRequest{.keys = parsed.keys, .query = {api::Aspect::kOperation, query}}},
          [answer](const api::ReadReply& reply) {
            *answer = reply.status.ok() ? leaves_of(reply.items[0].value).at(0) : reply.status.to_string();
          });
    });
    return answer;
  }
  bool is_paused(size_t i) { return nodes->replica(i, kOne).has_paused_entry(); }

  std::optional<Nodes> nodes;
  std::string tag, other;
  size_t leader = 0;
  Term term;
};

TEST_F(ScenarioSteady, an_entry_may_take_longer_than_a_request_may_wait) {
  begin(3, [](size_t, node::NodeOptions& options) { options.request_timeout = Millis(1'000); });
  const size_t follower = (leader + 1) % 3;
  const MonoTime began = nodes->world().now();
  const auto stored = begin_union(follower);
  nodes->until([&] { return is_paused(leader) && is_paused(follower); });
  const auto counted = begin_read(follower, {"scard", tag + "c"});
  const auto behind = nodes->begin_write(leader, {api::Put{.key = tag + "x", .value = "1"}});
  while (!stored->has_value()) {
    const MonoTime asked = nodes->world().now();
    ASSERT_TRUE(nodes->put(leader, other, "v").ok());
    ASSERT_LT(nodes->world().now() - asked, Millis(250));
  }
  EXPECT_GT(nodes->world().now() - began, Millis(1'500));
  nodes->until([&] { return counted->has_value() && behind->has_value(); });
  EXPECT_TRUE((*stored)->status.ok()) << (*stored)->status.to_string();
  EXPECT_TRUE((*behind)->status.ok()) << (*behind)->status.to_string();
  EXPECT_EQ(**counted, std::to_string(2 * kMembers));
  expect_steady();
}

bool is_ready(Nodes& nodes, size_t i) {
  const auto checks = std::make_shared<std::optional<std::vector<api::Check>>>();
  nodes.in_turn(i, [&] { nodes.node(i).admin(0).readiness([checks](auto all) { *checks = std::move(all); }); });
  return nodes.until([&] { return checks->has_value(); }) && std::ranges::all_of(**checks, &api::Check::ok);
}

TEST_F(ScenarioSteady, nodes_stay_ready_during_a_long_entry_unless_they_never_were) {
  begin();
  ASSERT_EQ(nodes->cluster_state(0)->routes->group_of(""), kOne);  // the key that a probe reads
  for (size_t i = 0; i < 3; ++i) nodes->loop(i).step_time = Micros(100);
  ASSERT_TRUE(is_ready(*nodes, 0) && is_ready(*nodes, 1));
  const auto stored = begin_union(leader);
  const MonoTime began = nodes->world().now();
  nodes->until([&] { return is_paused(2); });
  nodes->pass(Millis(3'000));  // older confirmations lapse
  EXPECT_FALSE(is_ready(*nodes, 2));
  for (size_t i = 0; !stored->has_value(); i = (i + 1) % 2) {
    const MonoTime asked = nodes->world().now();
    ASSERT_TRUE(is_ready(*nodes, i));
    ASSERT_LT(nodes->world().now() - asked, Millis(1'000));
    nodes->pass(Millis(100));
  }
  EXPECT_GT(nodes->world().now() - began, Millis(7'000));
}

TEST_F(ScenarioSteady, a_node_without_a_replica_waits_for_a_long_entry) {
  begin(4, [](size_t, node::NodeOptions& options) { options.request_timeout = Millis(1'000); });
  const std::set<NodeId>& voters = nodes->cluster_state(0)->config->group(kOne)->voters;
  size_t outsider = 0;
  while (voters.contains(nodes->id(outsider))) ++outsider;
  const MonoTime began = nodes->world().now();
  const auto stored = begin_union(outsider);
  nodes->until([&] { return stored->has_value(); });
  EXPECT_GT(nodes->world().now() - began, Millis(1'500));
  EXPECT_TRUE((*stored)->status.ok()) << (*stored)->status.to_string();
}

TEST_F(ScenarioSteady, a_long_read_sees_one_state_while_its_group_writes) {
  begin();
  const Line line = {"sintercard", "2", tag + "a", tag + "a"};
  nodes->slow_side_thread(leader, 200);
  const auto first = begin_read(leader, line), second = begin_read(leader, line);
  nodes->pass(Millis(100));
  ASSERT_TRUE(nodes->write(leader, {parse_line({"srem", tag + "a", "a1"}).operation()}).status.ok());
  EXPECT_FALSE(first->has_value());
  nodes->until([&] { return first->has_value() && second->has_value(); });
  EXPECT_EQ(**first, std::to_string(kMembers));
  EXPECT_EQ(**second, std::to_string(kMembers - 1)) << "it has waited without a snapshot";
  expect_steady();
}

TEST_F(ScenarioSteady, a_snapshot_waits_for_the_end_of_an_entry) {
  begin();
  const auto stored = begin_union(leader);
  nodes->until([&] { return is_paused(leader); });
  std::optional<Status> saved;
  nodes->in_turn(leader, [&] { nodes->node(leader).save_snapshots(0, [&](const Status& status) { saved = status; }); });
  nodes->until([&] { return saved.has_value(); });
  EXPECT_TRUE(saved->ok()) << saved->to_string();
  EXPECT_TRUE(stored->has_value());
  EXPECT_LT(nodes->replica(leader, kOne).core().base_id().index, nodes->status(leader, kOne).snapshot_index)
      << "the log keeps its newest entries, as after any snapshot";
  nodes->kill(leader);
  ASSERT_TRUE(nodes->start(leader).ok());
  nodes->settle(kOne);
  EXPECT_EQ(nodes->hash(leader, kOne), nodes->hash((leader + 1) % 3, kOne));
}

TEST_F(ScenarioSteady, a_process_may_end_in_the_middle_of_an_entry) {
  begin();
  const size_t follower = (leader + 1) % 3;
  begin_union(leader);
  nodes->until([&] { return is_paused(follower); });
  nodes->pass(Millis(500));
  ASSERT_TRUE(is_paused(follower));
  nodes->kill(follower);
  ASSERT_TRUE(nodes->start(follower).ok());
  nodes->settle(kOne);
  EXPECT_EQ(nodes->hash(follower, kOne), nodes->hash(leader, kOne));
}

TEST_F(ScenarioSteady, work_leads_to_snapshots_although_the_log_is_short) {
  begin();
  for (int i = 0; i < 3; ++i) {
    const auto stored = begin_union(leader);
    nodes->until([&] { return stored->has_value(); });
    nodes->settle(kOne);
    nodes->pass(Millis(200));
    for (size_t each = 0; each < 3; ++each)
      EXPECT_GE(nodes->status(each, kOne).snapshot_index, (*stored)->position.index);
  }
  expect_steady();
}

// The string is larger than an entry. The leader crashes before its pieces, between them, or after them.
TEST(ScenarioLarge, a_string_in_pieces_is_whole_and_is_appended_once) {
  std::string value(api::kRequestBytesMax + 1_MiB, 'v');
  for (size_t at = 0; at < value.size(); at += 1'000) value[at] = static_cast<char>(at / 1'000);
  for (const uint64_t entries : {1U, 4U, 9U}) {
    Nodes nodes(602, 3, [](size_t, node::NodeOptions& options) { options.wal_segment_bytes = 8_MiB; });
    const size_t leader = nodes.wait_leader(), follower = (leader + 1) % 3;
    ASSERT_TRUE(nodes.put(follower, "page", "head").ok());
    const Index before = nodes.replica(leader).core().commit_index();
    const auto reply = nodes.begin_write(follower, {api::Append{.key = "page", .value = value}});
    ASSERT_TRUE(nodes.until([&] { return nodes.replica(leader).core().commit_index() >= before + entries; }));
    nodes.kill(leader);
    ASSERT_TRUE(nodes.until([&] { return reply->has_value(); }));
    ASSERT_TRUE((*reply)->status.ok()) << entries << ": " << (*reply)->status.to_string();
    EXPECT_TRUE(nodes.get(follower, "page").value == "head" + value) << entries;
  }
}

// Only the leader has results of this size. The node that has forwarded the write must not take it for lost.
TEST(ScenarioLarge, a_write_whose_results_are_not_in_the_log_counts_once) {
  const flux::testing::ExpectProbe reached("the log has a forwarded write without its results");
  const std::string value(api::kRequestBytesMax + 1_MiB, 'v');
  for (const bool is_leader_lost : {false, true}) {
    Nodes nodes(603, 3, [](size_t, node::NodeOptions& options) { options.wal_segment_bytes = 8_MiB; });
    const size_t leader = nodes.wait_leader(), follower = (leader + 1) % 3;
    ASSERT_TRUE(nodes.put(leader, "page", value).ok());
    const auto reply = nodes.begin_write(follower, {api::Increment{.key = "count", .delta = 1},
                                                    api::Put{.key = "page", .value = value, .return_old = true}});
    const auto has_counted = [&] { return nodes.replica(leader).engine().count() == 2; };
    ASSERT_TRUE(nodes.until(has_counted));
    if (is_leader_lost) nodes.crash(leader);
    ASSERT_TRUE(nodes.until([&] { return reply->has_value(); }));
    if (is_leader_lost) {
      EXPECT_EQ((*reply)->status.code(), ErrorCode::kOutcomeUnknown) << (*reply)->status.to_string();
    } else {
      ASSERT_TRUE((*reply)->status.ok()) << (*reply)->status.to_string();
      EXPECT_TRUE((*reply)->results.at(1).value == value);
    }
    nodes.pass(Millis(3'000));
    EXPECT_EQ(nodes.get(follower, "count").value, "1");
  }
}

}  // namespace
}  // namespace flux::sim
