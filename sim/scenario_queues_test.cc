// Goal: each pushed element is stored, delivered once, or covered by an unknown outcome, and nobody sleeps beside one.
#include <gtest/gtest.h>

#include <set>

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
  Blocked(Nodes& nodes, size_t through, const Line& line, uint64_t ticket) {
    nodes.in_turn(through, [&] {
      const std::vector<std::string_view> words(line.begin(), line.end());
      call = std::make_shared<BlockingCall>(nodes.loop(through), types::testing::row_of(line), words,
                                            types::Ticket{WallMillis(1), ticket});
      call->start(nodes.node(through).kv(0), {.done = [this](const BlockingCall::Outcome& ended) { outcome = ended; }});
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

class QueueTrial {
 public:
  explicit QueueTrial(uint64_t seed) : nodes_(seed, 3, with(2, 3, 4)), rng_(seed) { balance(nodes_, "off"); }

  void run() {
    for (int step = 0; step < 150; ++step) {
      if (step % 15 == 7) disturb();
      const std::string element = std::to_string(step);
      const Line push = {"rpush", keys_[rng_.below(keys_.size())], element};
      pushes_.emplace(element, nodes_.begin_write(rng_.below(3), {parse_line(push).operation()}));
      pass(Millis(rng_.below(120)));
    }
    nodes_.heal();
    pass(Millis(20'000));
    uint64_t missing = 0;
    for (const auto& [element, reply] : pushes_)
      missing += *reply && (*reply)->status.ok() && !delivered_.contains(element) ? 1U : 0U;
    EXPECT_LE(missing, unknown_);
    EXPECT_GT(delivered_.size(), pushes_.size() / 2);
    for (const std::string& key : keys_) EXPECT_EQ(ask_queue(nodes_, 0, {"llen", key}), Line{"0"});
  }

 private:
  void disturb() {
    nodes_.heal();
    const size_t victim = rng_.below(3);
    if (const uint64_t kind = rng_.below(3); kind == 0) {
      nodes_.isolate(victim);
    } else if (kind == 1) {
      workers_[victim].reset();
      ++unknown_;  // its pop may be under way
      nodes_.crash(victim);
      ASSERT_TRUE(nodes_.start(victim).ok());
    } else if (is_quiet(nodes_)) {
      const GroupId from = shards_of(nodes_, victim, kOne).size() > 1 ? kOne : kTwo;
      begin_move(nodes_, shards_of(nodes_, victim, from).front(), from == kOne ? kTwo : kOne);
    }
  }
  // Each node has a worker, who waits again after each outcome.
  void pass(Micros time) {
    for (; time > Micros(0); time -= Millis(20)) {
      for (size_t i = 0; i < workers_.size(); ++i) {
        if (workers_[i] && !workers_[i]->outcome) continue;
        if (workers_[i]) note(*workers_[i]->outcome);
        workers_[i].emplace(nodes_, i, Line{"blpop", keys_[0], keys_[1], keys_[2], rng_.chance(0.5) ? "0" : "0.3"},
                            ++tickets_);
      }
      nodes_.pass(Millis(20));
    }
  }
  void note(const BlockingCall::Outcome& outcome) {
    if (is_indeterminate(outcome.status.code())) ++unknown_;
    if (outcome.answer.empty()) return;
    EXPECT_TRUE(delivered_.insert(leaves_of(outcome.answer).at(1)).second);
  }

  Nodes nodes_;
  Rng rng_;
  const Line keys_ = {"a", "b", "c"};
  std::array<std::optional<Blocked>, 3> workers_;
  std::map<std::string, Pending<api::WriteReply>> pushes_;
  std::set<std::string> delivered_;
  uint64_t unknown_ = 0;
  uint64_t tickets_ = 0;
};

TEST(ScenarioQueues, each_element_is_delivered_once_through_crashes_partitions_and_moves) {
  for (uint64_t seed = 410; seed < 416; ++seed) {
    SCOPED_TRACE(seed);
    QueueTrial(seed).run();
  }
}

}  // namespace
}  // namespace flux::sim
