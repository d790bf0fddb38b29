// Goal: writes that travel as one request have the answers, the versions and the order that they would have alone.
#include <gtest/gtest.h>

#include <deque>

#include "lua/interpreter.h"
#include "scenario_shards.h"
#include "server/resp/scripts/script_engine.h"

namespace flux::sim {
namespace {

using Answers = std::vector<Pending<api::WriteReply>>;

// Sends the commands as a door sends a pipeline.
Answers begin_pipeline(Nodes& nodes, size_t through, const std::vector<api::Command>& commands) {
  Answers answers;
  nodes.in_turn(through, [&] {
    api::KvService& kv = nodes.node(through).kv(0);
    for (const api::Command& command : commands) {
      const auto answer = answers.emplace_back(std::make_shared<std::optional<api::WriteReply>>());
      kv.write({.commands = {&command, 1}, .lane = 1, .may_join_run = true}, [answer](api::WriteReply reply) {
        EXPECT_FALSE(answer->has_value()) << "answered twice";
        *answer = std::move(reply);
      });
    }
    kv.send_runs();
  });
  return answers;
}

const api::WriteReply& await(Nodes& nodes, const Pending<api::WriteReply>& answer) {
  FLUX_CHECK(nodes.until([&] { return answer->has_value(); }));
  return **answer;
}

void hide_cluster_state(Nodes& nodes, size_t from) {
  nodes.network().set_tap([id = nodes.id(from)](Passing& passing) {
    GroupId group;
    const std::optional<raft::Message> message = raft_message(passing, group);
    return message && group == kControlGroup && message->to == id ? Fate::kDrop : Fate::kPass;
  });
}

// Increments some keys in each pipeline, and some of them twice. The answers for each key must count up.
class Counters {
 public:
  Counters(Nodes& nodes, size_t through) : nodes_(nodes), through_(through), rng_(through) {
    for (int i = 0; i < 12; ++i) keys_.push_back(fmt::format("counter{}:{}", through, i));
  }
  void send() {
    std::vector<api::Command> commands;
    for (uint64_t n = rng_.between(1, 20); n > 0; --n) {
      const std::string& key = keys_[rng_.below(keys_.size())];
      commands.emplace_back(api::Increment{.key = key, .delta = 1});
      expected_.push_back(++counts_[key]);
    }
    for (auto& answer : begin_pipeline(nodes_, through_, commands)) answers_.push_back(std::move(answer));
  }
  void check() {
    for (size_t i = 0; i < answers_.size(); ++i) {
      const api::WriteReply& reply = await(nodes_, answers_[i]);
      ASSERT_TRUE(reply.status.ok()) << reply.status.to_string();
      ASSERT_EQ(reply.results.at(0).integer, expected_[i]) << "through " << through_;
    }
  }

 private:
  Nodes& nodes_;
  size_t through_;
  Rng rng_;
  std::vector<std::string> keys_;
  std::map<std::string, int64_t> counts_;
  std::vector<int64_t> expected_;
  Answers answers_;
};

TEST(ScenarioRuns, each_write_has_its_own_result_and_version) {
  Nodes nodes(401, 3);
  const size_t follower = (nodes.wait_leader() + 1) % 3;
  nodes.settle();
  size_t forwarded = 0;
  nodes.network().set_tap([&](Passing& passing) {
    if (is(passing, node::PeerMessage::kWriteInLane)) ++forwarded;
    return Fate::kPass;
  });
  const Answers answers = begin_pipeline(
      nodes, follower,
      {api::Put{.key = "a", .value = "text"}, api::Increment{.key = "a", .delta = 1},
       api::Put{.key = "a", .value = "5"}, api::Increment{.key = "a", .delta = 1}, api::Put{.key = "b", .value = "1"},
       api::Append{.key = "b", .value = "2"}, api::Increment{.key = "b", .delta = 1}, api::Put{.key = "c"}});
  for (size_t i = 1; i < answers.size(); ++i) {
    EXPECT_LT(await(nodes, answers[i - 1]).position.version, await(nodes, answers[i]).position.version);
  }
  EXPECT_EQ(forwarded, 3U) << "APPEND goes alone";
  EXPECT_EQ(await(nodes, answers[1]).results.at(0).code, ErrorCode::kNotInteger);
  EXPECT_EQ(await(nodes, answers[3]).results.at(0).integer, 6);
  EXPECT_EQ(await(nodes, answers[6]).results.at(0).integer, 13);
  for (const auto& [key, place] : {std::pair("a", 3U), std::pair("b", 6U), std::pair("c", 7U)}) {
    const api::Command guard = api::unchanged(key, await(nodes, answers[place]).position.version);
    EXPECT_TRUE(nodes.write(follower, {guard}).results.at(0).applied) << key;
  }
}

// The index guards the put, and not the deletion behind it.
TEST(ScenarioRuns, keep_their_order_while_a_unique_index_begins) {
  for (const uint32_t groups : {1U, 2U}) {
    Nodes nodes(409, 3, with(groups, 3, 4));
    const size_t door = nodes.wait_leader();
    nodes.settle();
    api::IndexDefinition index{.name = "users", .prefixes = {"user:"}};
    index.schema.push_back({.name = "mail", .path = "mail", .is_unique = true});
    std::optional<Status> created;
    nodes.in_turn(door, [&] {
      nodes.node(door).admin(0).change_indexes(index, [&](const Status& status) { created = status; });
    });
    Answers answers;
    constexpr int kUsers = 200;
    for (int user = 0; user < kUsers; ++user, nodes.pass(Micros(200))) {
      const std::string key = fmt::format("user:{}", user);
      std::string pairs;
      Encoder(pairs).bytes("mail"), Encoder(pairs).bytes(key);
      for (auto& answer :
           begin_pipeline(nodes, door, {api::HashPut{.key = key, .pairs = pairs}, api::Delete{.key = key}}))
        answers.push_back(std::move(answer));
    }
    ASSERT_TRUE(created && created->ok());
    ASSERT_TRUE(nodes.replica(door).state_machine().indexes().has_unique());
    for (size_t i = 0; i < answers.size(); ++i) {
      ASSERT_EQ(await(nodes, answers[i]).status.to_string(), "ok") << groups << " groups, write " << i;
      ASSERT_TRUE(await(nodes, answers[i]).results.at(0).applied) << groups << " groups, write " << i;
    }
  }
}

TEST(ScenarioRuns, keep_their_order_while_shards_move_and_leaders_change) {
  Nodes nodes(402, 4, with(2, 3, 6));
  balance(nodes, "off");
  std::deque<Counters> all;
  for (size_t i = 0; i < nodes.size(); ++i) all.emplace_back(nodes, i);
  const auto send_until = [&](const std::function<bool()>& is_done) {
    for (int sent = 0; sent < 20 || !is_done(); ++sent) {
      ASSERT_LT(sent, 10'000);
      for (Counters& counters : all) counters.send();
      nodes.pass(Micros(700));
    }
  };
  for (const GroupId to : {kTwo, kOne, kTwo, kOne}) {
    begin_move(nodes, shards_of(nodes, 0, to == kOne ? kTwo : kOne).back(), to);
    send_until([&] { return is_quiet(nodes); });
    const size_t leader = nodes.wait_leader(to);
    nodes.in_turn(leader, [&] { nodes.replica(leader, to).leadership().transfer(kNobody, [](const Status&) {}); });
    send_until([] { return true; });
  }
  for (Counters& counters : all) counters.check();
}

// A shard moves, and one node goes on sending its keys to the former owner.
class LateNode : public ::testing::Test {
 protected:
  LateNode() {
    balance(nodes, "off");
    for (const GroupId group : {kOne, kTwo}) nodes.make_leader(controller, group);
    for (int i = 0; keys.size() < 8; ++i) {
      if (nodes.cluster_state(late)->routes->group_of(std::to_string(i)) == kOne) keys.push_back(std::to_string(i));
    }
  }
  void send_during_move(const std::function<void()>& send) {
    hide_cluster_state(nodes, late);
    const ShardId shard = shards_of(nodes, controller, kOne).front();
    ASSERT_TRUE(nodes.change(controller, api::MoveShard{.shard = shard, .to = kTwo}).status.ok());
    for (int after = 0, sent = 0; after < 30; nodes.pass(Micros(300))) {
      ASSERT_LT(++sent, 10'000);
      send();
      if (state_at_leader(nodes, kOne, shard) != kv::ShardState::kServing) ++after;
    }
    nodes.network().set_tap(nullptr);
  }

  Nodes nodes{403, 3, with(2, 3, 4)};
  const size_t controller = nodes.wait_leader(kControlGroup);
  const size_t late = (controller + 1) % 3;
  std::vector<std::string> keys;  // of both shards of the first group
};

TEST_F(LateNode, sends_the_refused_writes_of_runs_again_in_order) {
  Counters counters(nodes, late);
  send_during_move([&] { counters.send(); });
  counters.check();
}

class LateNodeWithRuns : public LateNode, public ::testing::WithParamInterface<bool> {};
INSTANTIATE_TEST_SUITE_P(, LateNodeWithRuns, ::testing::Bool());

TEST_P(LateNodeWithRuns, never_lets_a_write_of_several_keys_overwrite_a_later_one) {
  std::vector<api::Command> all;
  for (const std::string& key : keys) all.emplace_back(api::Increment{.key = key, .delta = 1});
  std::vector<Answers> rounds;
  send_during_move([&] {
    Answers& round = rounds.emplace_back(1, nodes.begin_request(late, {.commands = all, .lane = 1}));
    if (GetParam()) std::ranges::copy(begin_pipeline(nodes, late, all), std::back_inserter(round));
    for (size_t i = 0; !GetParam() && i < all.size(); ++i) {
      round.push_back(nodes.begin_request(late, {.commands = {&all[i], 1}, .lane = 1}));
    }
  });
  int64_t count = 0;
  size_t failed = 0;
  for (const Answers& round : rounds) {
    const api::WriteReply& whole = await(nodes, round.front());
    whole.status.ok() ? void(++count) : void(++failed);
    for (const api::CommandResult& result : whole.results) ASSERT_EQ(result.integer, count);
    ++count;
    for (const auto& one : std::span(round).subspan(1)) ASSERT_EQ(await(nodes, one).results.at(0).integer, count);
  }
  EXPECT_GT(failed, 0U);
}

TEST_F(LateNode, sends_writes_of_several_keys_again_if_later_ones_have_other_keys) {
  std::vector<api::Command> all;
  for (const std::string& key : keys) all.emplace_back(api::Increment{.key = key, .delta = 1});
  Answers answers;
  Counters others(nodes, late);
  send_during_move([&] {
    answers.push_back(nodes.begin_request(late, {.commands = all, .lane = 1}));
    others.send();
  });
  others.check();
  for (size_t i = 0; i < answers.size(); ++i) {
    ASSERT_TRUE(await(nodes, answers[i]).status.ok());
    for (const api::CommandResult& result : (*answers[i])->results)
      ASSERT_EQ(result.integer, static_cast<int64_t>(i + 1));
  }
}

class LateFlushes : public LateNode {
 protected:
  // Returns how many flushes fail.
  size_t flush_and_write(api::CrossGroup level) {
    const api::KeyRange range = api::keyspace_range({});
    const api::Command flush = api::DeleteRange{.start = range.start, .end = range.end};
    std::vector<api::Command> all;
    for (const std::string& key : keys) all.emplace_back(api::Increment{.key = key, .delta = 1});
    std::vector<std::pair<Pending<api::WriteReply>, Answers>> rounds;
    send_during_move([&] {
      const auto flushed = nodes.begin_request(late, {.commands = {&flush, 1}, .lane = 1, .cross_group = level});
      rounds.emplace_back(flushed, begin_pipeline(nodes, late, all));
    });
    size_t failed = 0;
    for (const auto& [flushed, counted] : rounds) {
      const bool has_flushed = await(nodes, flushed).status.ok();
      if (!has_flushed) ++failed;
      for (const auto& one : counted) EXPECT_TRUE(await(nodes, one).results.at(0).integer == 1 || !has_flushed);
    }
    return failed;
  }
};

TEST_F(LateFlushes, never_lets_a_flush_erase_a_later_write) { EXPECT_GT(flush_and_write(api::CrossGroup::kSplit), 0U); }

TEST_F(LateFlushes, an_atomic_flush_keeps_its_place_and_does_not_fail) {
  EXPECT_EQ(flush_and_write(api::CrossGroup::kAtomic), 0U);
}

TEST(ScenarioRhythm, full_entries_of_one_group_do_not_put_off_the_writes_of_another) {
  constexpr size_t kUnderWay = 20;
  Nodes nodes(408, 1, with(2, 1, 2));
  wait_quiet(nodes);
  std::string large = "b", small = "s";
  while (nodes.cluster_state(0)->routes->group_of(large) != kOne) large += "b";
  while (nodes.cluster_state(0)->routes->group_of(small) != kTwo) small += "s";
  const std::string value(600_KiB, 'v');
  std::deque<Pending<api::WriteReply>> open;
  Pending<api::WriteReply> lone;
  size_t sent_before_lone = 0, most_passed = 0;
  for (size_t sent = 0; sent < 300; nodes.pass(Micros(50))) {
    while (!open.empty() && open.front()->has_value()) open.pop_front();
    for (; open.size() < kUnderWay; ++sent)
      open.push_back(nodes.begin_write(0, {api::Put{.key = large, .value = value}}));
    if (lone == nullptr || lone->has_value()) {
      lone = nodes.begin_write(0, {api::Put{.key = small}});
      sent_before_lone = sent;
    }
    most_passed = std::max(most_passed, sent - sent_before_lone);
  }
  EXPECT_LE(most_passed, 3 * kUnderWay);
}

TEST(ScenarioRuns, end_where_the_keyspace_changes) {
  Nodes nodes(407, 1);
  ASSERT_TRUE(nodes.change(0, api::CreateKeyspace{.name = "other", .split_at = {}}).status.ok());
  wait_quiet(nodes);
  const api::KeyspaceRef other = nodes.cluster_state(0)->config->keyspace("other")->ref();
  const api::Command add = api::Increment{.key = "n", .delta = 1};
  std::vector<int64_t> counts;
  nodes.in_turn(0, [&] {
    api::KvService& kv = nodes.node(0).kv(0);
    for (const api::KeyspaceRef of : {api::KeyspaceRef(), api::KeyspaceRef(), other, other, api::KeyspaceRef()}) {
      kv.write({.commands = {&add, 1}, .keyspace = of, .lane = 1, .may_join_run = true},
               [&](const api::WriteReply& reply) { counts.push_back(reply.results.at(0).integer); });
    }
    kv.send_runs();
  });
  nodes.until([&] { return counts.size() == 5; });
  EXPECT_EQ(counts, (std::vector<int64_t>{1, 2, 1, 2, 3}));
}

TEST(ScenarioRuns, a_node_above_its_memory_limit_takes_the_deletes_of_a_pipeline) {
  Nodes nodes(404, 1);
  ASSERT_TRUE(nodes.put(0, "a", "1").ok());
  node::ReplicaHost& host = static_cast<node::NodeImpl&>(nodes.node(0)).workers().at(0);
  host.admission().set_memory_bytes_max(1);
  host.admission().set_memory_used(2);
  const Answers answers = begin_pipeline(
      nodes, 0, {api::Put{.key = "b"}, api::Put{.key = "c"}, api::Delete{.key = "a"}, api::Delete{.key = "b"}});
  EXPECT_FALSE(await(nodes, answers[0]).status.ok());
  EXPECT_FALSE(await(nodes, answers[1]).status.ok());
  EXPECT_TRUE(await(nodes, answers[2]).results.at(0).applied);
  EXPECT_FALSE(await(nodes, answers[3]).results.at(0).applied);
}

TEST(ScenarioRuns, a_script_in_the_same_entry_sees_them) {
  Nodes nodes(405, 3);
  const size_t leader = nodes.wait_leader();
  constexpr std::string_view kText = "return redis.call('incrby', 'k', redis.call('get', 'k'))";
  const std::string sha = lua::sha1_hex(kText);
  const std::string bytes = write_fields(server::ScriptRequest{.sha = sha, .text = kText});
  const api::Command add = api::Increment{.key = "k", .delta = 1};
  const Answers answers =
      begin_pipeline(nodes, leader, {add, add, add, api::Script{.key = "k", .bytes = bytes}, add, add});
  EXPECT_EQ(await(nodes, answers.back()).results.at(0).integer, 8);
  EXPECT_EQ(await(nodes, answers.back()).position.index, await(nodes, answers.front()).position.index);
}

TEST(ScenarioRuns, are_served_during_each_step_of_an_upgrade) {
  bool is_old = true;
  Nodes nodes(406, 3, [&](size_t, node::NodeOptions& options) {
    if (is_old) options.newest_version = kVersion1;
  });
  Counters of_version_1(nodes, 0);
  of_version_1.send();
  of_version_1.check();
  is_old = false;
  for (size_t i = 0; i < nodes.size(); ++i) {
    nodes.kill(i);
    ASSERT_TRUE(nodes.start(i).ok());
    nodes.pass(Millis(3'000));
  }
  // The leader of the group hears late of the new version.
  const size_t controller = nodes.wait_leader(kControlGroup);
  const size_t late = (controller + 1) % 3;
  nodes.make_leader(late);
  hide_cluster_state(nodes, late);
  nodes.in_turn(controller, [&] { nodes.node(controller).admin(0).finalize_upgrade([](const Status&) {}); });
  nodes.until([&] { return nodes.cluster_state(controller)->version == kNewestVersion; });
  const api::Command add = api::Increment{.key = "n", .delta = 1};
  Answers answers;
  for (size_t i = 0; i < 40; ++i, nodes.pass(Micros(500))) {
    if (i == 20) {
      EXPECT_EQ(nodes.replica(late).state_machine().cluster_version(), kVersion1);
      nodes.network().set_tap(nullptr);
    }
    for (auto& answer : begin_pipeline(nodes, controller, std::vector(1 + (i + 1) % 3, add))) answers.push_back(answer);
  }
  for (size_t i = 0; i < answers.size(); ++i) {
    const api::WriteReply& reply = await(nodes, answers[i]);
    ASSERT_TRUE(reply.status.ok()) << reply.status.to_string();
    ASSERT_EQ(reply.results.at(0).integer, static_cast<int64_t>(i + 1));
  }
}

}  // namespace
}  // namespace flux::sim
