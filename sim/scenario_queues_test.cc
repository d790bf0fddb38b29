// Goal: blocked clients are served in their order, and an element that one of them does not take goes to the next.
#include <gtest/gtest.h>

#include "base/testing/expect_probe.h"
#include "scenario_shards.h"
#include "server/blocking_call.h"
#include "types/testing/words.h"

namespace flux::sim {
namespace {

using server::BlockingCall;
using types::testing::leaves_of;
using types::testing::Line;
using types::testing::parse_line;

// A client that is blocked at a node. Destroy it before its node.
class Blocked {
 public:
  Blocked(Nodes& nodes, size_t through, const Line& line, uint64_t ticket, api::KvService* kv = nullptr) {
    nodes.in_turn(through, [&] {
      const std::vector<std::string_view> words(line.begin(), line.end());
      call = std::make_shared<BlockingCall>(nodes.loop(through), types::testing::row_of(line), words,
                                            types::Ticket{WallMillis(1), ticket});
      call->start(
          kv != nullptr ? *kv : nodes.node(through).kv(0),
          {.done = [this](const BlockingCall::Outcome& ended) { outcome = ended; }, .is_at_node = kv == nullptr});
    });
  }
  ~Blocked() { call->abandon(); }
  Blocked(const Blocked&) = delete;

  std::shared_ptr<BlockingCall> call;
  std::optional<BlockingCall::Outcome> outcome;
};

Line ask_queue(Nodes& nodes, size_t through, const Line& line) {
  return leaves_of(nodes.write(through, {parse_line(line).operation()}).results.at(0).value);
}

TEST(ScenarioQueues, waiters_write_nothing_and_keep_their_order_through_an_election) {
  Nodes nodes(401, 3);
  const size_t leader = nodes.wait_leader();
  std::deque<Blocked> waiters;
  for (size_t i = 0; i < 6; ++i)
    waiters.emplace_back(nodes, i % 3, Line{i % 2 == 0 ? "blpop" : "brpop", "other", "q", "0"}, i);
  nodes.settle();
  const Index before = nodes.applied(leader);
  nodes.pass(Millis(7'000));
  EXPECT_EQ(nodes.applied(leader), before);
  nodes.make_leader((leader + 1) % 3);
  nodes.pass(Millis(500));
  for (size_t i = 0; i < waiters.size(); ++i) {
    ask_queue(nodes, 0, {"rpush", "q", std::to_string(i)});
    ASSERT_TRUE(nodes.until([&] { return waiters[i].outcome.has_value(); }, Millis(100)));
    EXPECT_EQ(leaves_of(waiters[i].outcome->answer), (Line{"q", std::to_string(i)}));
  }
}

TEST(ScenarioQueues, a_blocking_pop_that_finds_data_takes_as_long_as_a_plain_one) {
  constexpr Micros kOneWay = Millis(10);
  Nodes nodes(409, 3);
  const size_t leader = nodes.wait_leader();
  for (size_t from = 0; from < 3; ++from) {
    for (size_t to = 0; to < 3; ++to) nodes.world().slow_link(nodes.host_id(from), nodes.host_id(to), kOneWay);
  }
  for (const size_t through : {leader, (leader + 1) % 3}) {
    ask_queue(nodes, through, {"rpush", "q", "a", "b"});
    nodes.settle();
    const MonoTime began = nodes.world().now();
    ask_queue(nodes, through, {"lpop", "q"});
    const Micros plain = nodes.world().now() - began;
    const Blocked pop(nodes, through, {"blpop", "empty", "q", "0"}, 1);
    ASSERT_TRUE(nodes.until([&] { return pop.outcome.has_value(); }, plain + kOneWay));
    EXPECT_EQ(leaves_of(pop.outcome->answer), (Line{"q", "b"}));
  }
}

TEST(ScenarioQueues, an_offer_that_nobody_uses_goes_to_the_next_waiter) {
  Nodes nodes(402, 3);
  const size_t leader = nodes.wait_leader();
  Blocked first(nodes, (leader + 1) % 3, {"blpop", "q", "0"}, 1);
  Blocked second(nodes, leader, {"blpop", "q", "0"}, 2);
  nodes.pass(Millis(100));
  first.call->abandon();
  ask_queue(nodes, leader, {"rpush", "q", "a"});
  nodes.pass(Millis(100));
  EXPECT_FALSE(second.outcome.has_value());
  EXPECT_TRUE(nodes.until([&] { return second.outcome.has_value(); }, Millis(1'000)));
}

TEST(ScenarioQueues, the_first_waiter_gets_the_first_element_although_its_pop_has_the_longest_way) {
  Nodes nodes(404, 3);
  const size_t leader = nodes.wait_leader();
  std::deque<Blocked> waiters;
  for (size_t i = 0; i < 6; ++i) waiters.emplace_back(nodes, (leader + 1 + i) % 3, Line{"blpop", "q", "0"}, i);
  nodes.pass(Millis(100));
  const Index before = nodes.applied(leader);
  ask_queue(nodes, leader, {"rpush", "q", "0", "1", "2", "3", "4", "5", "6"});
  EXPECT_EQ(ask_queue(nodes, leader, {"lpop", "q"}), Line{"6"});
  EXPECT_LE(nodes.applied(leader), before + 5);  // the pops share entries
  nodes.pass(Millis(100));
  for (size_t i = 0; i < waiters.size(); ++i)
    EXPECT_EQ(leaves_of(waiters[i].outcome.value().answer), (Line{"q", std::to_string(i)}));
}

// Sends the commands at once, in one lane. Their answers arrive in `answers`.
void send_pipeline(Nodes& nodes, size_t through, const std::vector<Line>& lines, std::vector<Line>& answers) {
  nodes.in_turn(through, [&] {
    for (const Line& line : lines) {
      const types::Parsed parsed = parse_line(line);
      const api::Command command = parsed.operation();
      nodes.node(through).kv(0).write({.commands = {&command, 1}, .lane = 1}, [&answers](const api::WriteReply& reply) {
        answers.push_back(reply.status.ok() ? leaves_of(reply.results.at(0).value) : Line{reply.status.to_string()});
      });
    }
  });
}

TEST(ScenarioQueues, a_pop_behind_a_push_robs_no_waiter_and_keeps_its_place_in_its_connection) {
  for (size_t writer = 0; writer < 3; ++writer) {
    Nodes nodes(405, 3);
    Blocked waiter(nodes, (nodes.wait_leader() + 1) % 3, {"blpop", "q", "0"}, 1);
    nodes.pass(Millis(100));
    std::vector<Line> answers;
    send_pipeline(nodes, writer, {{"rpush", "q", "a", "b"}, {"lmove", "q", "r", "left", "left"}, {"lpush", "r", "c"}},
                  answers);
    ASSERT_TRUE(nodes.until([&] { return answers.size() == 3 && waiter.outcome.has_value(); }, Millis(100)));
    EXPECT_EQ(leaves_of(waiter.outcome->answer), (Line{"q", "a"}));
    EXPECT_EQ(ask_queue(nodes, writer, {"lrange", "r", "0", "-1"}), (Line{"c", "b"}));
  }
}

TEST(ScenarioQueues, writes_behind_a_silent_waiter_end_in_order_with_or_without_an_election) {
  for (const bool elects : {false, true}) {
    Nodes nodes(406, 3);
    const size_t leader = nodes.wait_leader();
    Blocked waiter(nodes, (leader + 1) % 3, {"blpop", "q", "0"}, 1);
    nodes.pass(Millis(100));
    waiter.call->abandon();
    std::vector<Line> answers;
    send_pipeline(nodes, leader, {{"rpush", "q", "a"}, {"rpoplpush", "q", "r"}, {"lpush", "r", "b"}}, answers);
    nodes.pass(Millis(50));
    EXPECT_EQ(answers.size(), 1U);
    if (elects) nodes.make_leader((leader + 2) % 3);
    ASSERT_TRUE(nodes.until([&] { return answers.size() == 3; }, Millis(1'000)));
    EXPECT_EQ(ask_queue(nodes, leader, {"lrange", "r", "0", "-1"}), (Line{"b", "a"}));
  }
}

TEST(ScenarioQueues, a_removal_behind_a_waiter_names_its_wait) {
  Nodes nodes(406, 3);
  const size_t leader = nodes.wait_leader();
  Blocked waiter(nodes, leader, {"blpop", "q", "0"}, 1);
  nodes.pass(Millis(100));
  waiter.call->abandon();
  ask_queue(nodes, leader, {"rpush", "q", "a"});
  const Line pop = {"lpop", "q"};
  EXPECT_EQ(to_string(nodes.write(leader, {parse_line(pop).operation()}).stages.wait.why), "blocked_clients");
}

TEST(ScenarioQueues, a_flood_of_removals_does_not_wait_for_a_silent_waiter) {
  Nodes nodes(407, 3);
  const size_t leader = nodes.wait_leader();
  Blocked waiter(nodes, leader, {"blpop", "q", "0"}, 1);
  nodes.pass(Millis(100));
  waiter.call->abandon();
  ask_queue(nodes, leader, {"rpush", "q", "a"});
  std::vector<Line> answers;
  send_pipeline(nodes, leader, std::vector<Line>(3'000, {"lrem", "q", "0", "b"}), answers);
  EXPECT_TRUE(nodes.until([&] { return answers.size() == 3'000; }, Millis(100)));
}

TEST(ScenarioQueues, a_waiter_gets_its_first_key_although_that_group_is_slow) {
  Nodes nodes(409, 3, with(2, 3, 4));
  balance(nodes, "off");
  std::string high = "high", low = "low";
  while (nodes.cluster_state(0)->routes->group_of(high) != kOne) high += '.';
  while (nodes.cluster_state(0)->routes->group_of(low) != kTwo) low += '.';
  nodes.make_leader(0, kOne);
  nodes.make_leader(1, kTwo);
  Blocked waiter(nodes, 2, {"blpop", high, low, "0"}, 1);
  nodes.pass(Millis(100));
  nodes.world().slow_link(nodes.host_id(0), nodes.host_id(2), Millis(200));
  ask_queue(nodes, 0, {"rpush", high, "h"});
  ask_queue(nodes, 1, {"rpush", low, "l"});
  ASSERT_TRUE(nodes.until([&] { return waiter.outcome.has_value(); }, Millis(1'000)));
  EXPECT_EQ(leaves_of(waiter.outcome->answer), (Line{high, "h"}));
}

TEST(ScenarioQueues, an_element_goes_back_if_its_client_leaves_during_the_pop) {
  Nodes nodes(403, 3);
  const size_t leader = nodes.wait_leader();
  Blocked waiter(nodes, leader, {"blmpop", "0", "1", "q", "left", "count", "2"}, 1);
  nodes.pass(Millis(100));
  ask_queue(nodes, leader, {"rpush", "q", "a", "b", "c"});
  nodes.in_turn(leader, [&] { waiter.call->hang_up(); });
  nodes.pass(Millis(100));
  EXPECT_TRUE(waiter.outcome.value().is_client_gone);
  EXPECT_EQ(ask_queue(nodes, leader, {"lrange", "q", "0", "-1"}), (Line{"a", "b", "c"}));
}

// A node that serves reads, and refuses writes as it does during an outage.
struct RefusingNode final : api::KvService {
  RefusingNode(Nodes& nodes, size_t i) : loop(nodes.loop(i)), kv(nodes.node(i).kv(0)) {}
  void read(const api::ReadRequest& request, api::ReadDone done) override { kv.read(request, std::move(done)); }
  void write(const api::WriteRequest& request, api::WriteDone done) override {
    if (!refuses) return kv.write(request, std::move(done));
    ++refusals;
    loop.post([done = std::move(done)]() mutable { done({.status = {ErrorCode::kUnavailable, "no quorum"}}); });
  }

  env::Loop& loop;
  api::KvService& kv;
  bool refuses = false;
  size_t refusals = 0;
};

TEST(ScenarioQueues, a_waiter_whose_pop_is_refused_pauses_before_it_tries_again) {
  const testing::ExpectProbe reached("a waiter's pop is refused");
  Nodes nodes(410, 3);
  const size_t leader = nodes.wait_leader();
  RefusingNode refusing(nodes, leader);
  Blocked waiter(nodes, leader, {"blpop", "q", "0"}, 1, &refusing);
  nodes.pass(Millis(100));
  refusing.refuses = true;
  ask_queue(nodes, leader, {"rpush", "q", "a"});
  nodes.pass(Millis(1'000));
  EXPECT_LE(refusing.refusals, 20U);
  refusing.refuses = false;
  ASSERT_TRUE(nodes.until([&] { return waiter.outcome.has_value(); }, Millis(1'000)));
  EXPECT_EQ(leaves_of(waiter.outcome->answer), (Line{"q", "a"}));
}

}  // namespace
}  // namespace flux::sim
