// Goal: the writes of a connection take effect in order, and a transaction notices every change of its watched keys.
#include <gtest/gtest.h>

#include "base/testing/expect_probe.h"
#include "lua/interpreter.h"
#include "pipelines.h"
#include "scenario_recovery.h"
#include "scenario_shards.h"
#include "server/resp/scripts/script_engine.h"

namespace flux::sim {
namespace {

// Increments one key in one lane. Each answer must be the number of its request.
class Pipeline {
 public:
  Pipeline(Nodes& nodes, size_t through) : nodes_(nodes), through_(through) {}

  void send() {
    const std::string key = "counter" + std::to_string(through_);
    const api::Command add = api::Increment{.key = key, .delta = 1};
    answers_.push_back(nodes_.begin_request(through_, {.commands = {&add, 1}, .lane = 1}));
  }
  void check() {
    for (size_t i = 0; i < answers_.size(); ++i) {
      ASSERT_TRUE(nodes_.until([&] { return answers_[i]->has_value(); }));
      const api::WriteReply& reply = **answers_[i];
      ASSERT_TRUE(reply.status.ok()) << reply.status.to_string();
      ASSERT_EQ(reply.results.at(0).integer, static_cast<int64_t>(i + 1)) << "through " << through_;
    }
  }

 private:
  Nodes& nodes_;
  size_t through_;
  std::vector<Pending<api::WriteReply>> answers_;
};

TEST(ScenarioOrder, holds_at_a_node_that_has_just_started) {
  Nodes nodes(301, 3);
  const size_t follower = (nodes.wait_leader() + 1) % 3;
  nodes.crash(follower);
  ASSERT_TRUE(nodes.start(follower).ok());
  Pipeline pipeline(nodes, follower);
  for (int i = 0; i < 200; ++i, nodes.pass(Millis(i / 100))) pipeline.send();
  pipeline.check();
}

TEST(ScenarioOrder, holds_while_shards_move_and_leaders_change) {
  Nodes nodes(302, 4, with(2, 3, 2));
  balance(nodes, "off");
  std::vector<Pipeline> pipelines;
  for (size_t i = 0; i < nodes.size(); ++i) pipelines.emplace_back(nodes, i);
  const auto send_until = [&](const std::function<bool()>& is_done) {
    for (int sent = 0; sent < 20 || !is_done(); ++sent) {
      ASSERT_LT(sent, 10'000);
      for (Pipeline& pipeline : pipelines) pipeline.send();
      nodes.pass(Micros(700));
    }
  };
  for (const GroupId to : {kTwo, kOne, kTwo}) {
    for (const ShardId shard : shards_of(nodes, 0, to == kOne ? kTwo : kOne)) begin_move(nodes, shard, to);
    send_until([&] { return is_quiet(nodes); });
    const size_t leader = nodes.wait_leader(to);
    nodes.in_turn(leader, [&] { nodes.replica(leader, to).leadership().transfer(kNobody, [](const Status&) {}); });
    send_until([] { return true; });
  }
  for (Pipeline& pipeline : pipelines) pipeline.check();
}

// By the door's map, one group has all keys. The shard of the data has left it, and the queue has stayed.
TEST(ScenarioOrder, a_job_follows_its_data_at_a_node_that_has_missed_the_first_move) {
  for (const bool has_missed_group : {false, true}) {
    Nodes nodes(303, 4, with(1, 3, 16));
    balance(nodes, "off");
    const size_t other = nodes.wait_leader();
    size_t door = 0;
    while (nodes.has_replica(door)) ++door;
    nodes.make_leader(other, kControlGroup);
    PipelineClient client(nodes, door);
    const auto cut_off = [&] {
      nodes.network().set_tap([&](Passing& passing) { return keep_out(passing, kControlGroup, nodes.id(door)); });
    };
    if (has_missed_group) cut_off(), nodes.pass(Millis(2'000));
    ASSERT_TRUE(nodes.change(other, api::AddGroup{.id = kTwo, .voters = nodes.status(other).voters}).status.ok());
    nodes.pass(Millis(1'000));
    cut_off();
    const auto shard_of = [&](std::string_view key) {
      return keyspace(nodes, other).lookup(api::encoded_key({}, key)).id;
    };
    ASSERT_NE(shard_of("data"), shard_of("jobs"));
    ASSERT_TRUE(nodes.change(other, api::MoveShard{.shard = shard_of("data"), .to = kTwo}).status.ok());
    nodes.until([&] { return state_at_leader(nodes, kTwo, shard_of("data")) == kv::ShardState::kServing; });
    const auto keys_of = [&](GroupId group) {
      return nodes.replica(nodes.leader(group), group).state_machine().count_served({}).value();
    };
    const uint64_t with_jobs = keys_of(kOne), with_data = keys_of(kTwo);
    const MonoTime healed = nodes.world().now() + Millis(100);
    bool has_passed = false;
    nodes.watch([&] {
      if (nodes.world().now() > healed) nodes.network().set_tap(nullptr);
      has_passed = has_passed || (keys_of(kOne) > with_jobs && keys_of(kTwo) == with_data);
    });
    EXPECT_EQ(client.exchange("SET data 1\nRPUSH jobs 1\n"), "+OK\r\n:1\r\n+PONG\r\n");
    nodes.watch(nullptr);
    EXPECT_FALSE(has_passed) << has_missed_group;
  }
}

// The shard of "left" leaves the first group, and that of "stayed" stays. The door does not hear of the move for a
// while. It gets the controller's heartbeats, so it trusts its map.
struct UnnoticedMove {
  explicit UnnoticedMove(bool knows_group) {
    balance(nodes, "off");
    other = nodes.wait_leader();
    while (door == other || !nodes.has_replica(door)) ++door;
    nodes.make_leader(other, kControlGroup);
    client.emplace(nodes, door);
    if (!knows_group) keep_news_out();
    std::vector<NodeId> voters{nodes.id(0), nodes.id(1), nodes.id(2), nodes.id(3)};
    std::erase(voters, nodes.id(door));
    EXPECT_EQ(nodes.change(other, api::AddGroup{.id = kTwo, .voters = voters}).status.to_string(), "ok");
    nodes.pass(Millis(1'000));
    keep_news_out();
    const std::string left = api::encoded_key({}, "left");
    const api::MoveShard move{.shard = keyspace(nodes, other).lookup(left).id, .to = kTwo};
    EXPECT_EQ(nodes.change(other, move).status.to_string(), "ok");
    EXPECT_TRUE(nodes.until([&] { return !nodes.replica(other, kOne).state_machine().serves(left); }));
    nodes.watch([this, healed = nodes.world().now() + Millis(100)] {
      if (nodes.world().now() > healed) nodes.network().set_tap(nullptr);
    });
  }
  void keep_news_out() {
    nodes.network().set_tap([this](Passing& passing) {
      GroupId group;
      const std::optional<raft::Message> message = raft_message(passing, group);
      const auto* const append = message ? std::get_if<raft::Append>(&message->body) : nullptr;
      return append != nullptr && !append->entries.empty() ? keep_out(passing, kControlGroup, nodes.id(door))
                                                           : Fate::kPass;
    });
  }

  Nodes nodes{307, 4, with(1, 3, 16)};
  size_t other = 0;
  size_t door = 0;
  std::optional<PipelineClient> client;
};

TEST(ScenarioOrder, data_that_its_job_has_passed_in_the_first_move_is_not_written_afterwards) {
  const testing::ExpectProbe reached("a write that must follow all earlier ones has passed one");
  for (const std::string job : {"RPUSH stayed 1\n", "EVAL \"return redis.call('rpush', 'stayed', 1)\" 1 stayed\n"}) {
    UnnoticedMove move(false);
    const std::string replies = move.client->exchange("SET left 1\n" + job);
    EXPECT_TRUE(replies.starts_with("-ERR") && replies.ends_with("nothing was written\r\n:1\r\n+PONG\r\n")) << replies;
    EXPECT_EQ(move.nodes.get(move.other, "left").value, std::nullopt);
  }
}

TEST(ScenarioOrder, a_write_that_a_later_one_has_passed_in_a_move_fails_only_at_the_level_ordered) {
  for (const api::CrossGroup level : {api::CrossGroup::kAtomic, api::CrossGroup::kOrdered}) {
    UnnoticedMove move(true);
    const auto send = [&](std::string_view key) {
      const std::vector<api::Command> put{api::Put{.key = key, .value = "put"}};
      return move.nodes.begin_request(move.door, {.commands = put, .lane = 1, .cross_group = level});
    };
    const auto first = send("left"), second = send("stayed");
    ASSERT_TRUE(move.nodes.until([&] { return first->has_value() && second->has_value(); }));
    EXPECT_EQ((*second)->status.to_string(), "ok");
    EXPECT_EQ((*first)->status.ok(), level == api::CrossGroup::kAtomic);
    EXPECT_EQ(move.nodes.get(move.other, "left").value.has_value(), level == api::CrossGroup::kAtomic);
  }
}

// Sends two writes, of which only the first one is refused. Both write `shared`: a put, or a script that does not
// declare the key.
enum class Writer : uint8_t { kPut, kScript };
void expect_order_with_undeclared_key(std::string_view shared, api::CrossGroup level, Writer first, Writer second) {
  UnnoticedMove move(true);
  const auto send = [&](Writer writer, std::string_view own_key, std::string_view value) {
    const std::string text = fmt::format("return redis.call('set', '{}', '{}')", shared, value);
    const std::string bytes = write_fields(server::ScriptRequest{.sha = lua::sha1_hex(text), .text = text});
    std::vector<api::Command> commands{api::Put{.key = shared, .value = value}};
    if (own_key == "left" && shared != own_key) commands.emplace_back(api::Put{.key = own_key});
    if (writer == Writer::kScript) commands = {api::declared(own_key), api::Script{.key = own_key, .bytes = bytes}};
    return move.nodes.begin_request(move.door, {.commands = commands, .lane = 1, .cross_group = level});
  };
  const auto refused = send(first, "left", "first");
  const auto later = send(second, "own", "second");
  ASSERT_TRUE(move.nodes.until([&] { return refused->has_value() && later->has_value(); }));
  EXPECT_EQ((*later)->status.to_string(), "ok");
  EXPECT_EQ((*refused)->status.ok(), first == Writer::kPut && level == api::CrossGroup::kAtomic);
  EXPECT_EQ(move.nodes.get(move.other, shared).value, "second") << shared;
}

TEST(ScenarioOrder, a_refused_write_does_not_overwrite_an_undeclared_key_of_a_later_script) {
  expect_order_with_undeclared_key("stayed", api::CrossGroup::kAtomic, Writer::kPut, Writer::kScript);
  expect_order_with_undeclared_key("stayed", api::CrossGroup::kOrdered, Writer::kPut, Writer::kScript);
  expect_order_with_undeclared_key("left", api::CrossGroup::kOrdered, Writer::kPut, Writer::kScript);
}

TEST(ScenarioOrder, a_refused_script_does_not_overwrite_a_later_write_of_its_undeclared_key) {
  const testing::ExpectProbe reached("a script with undeclared keys has passed a write");
  expect_order_with_undeclared_key("stayed", api::CrossGroup::kAtomic, Writer::kScript, Writer::kPut);
  expect_order_with_undeclared_key("stayed", api::CrossGroup::kAtomic, Writer::kScript, Writer::kScript);
  expect_order_with_undeclared_key("left", api::CrossGroup::kAtomic, Writer::kScript, Writer::kScript);
}

// The first write waits in the node's replica. The second one goes around that replica, straight to the leader.
TEST(ScenarioOrder, holds_when_the_disk_of_a_follower_stalls_between_two_writes) {
  Nodes nodes(304, 3);
  const size_t leader = nodes.wait_leader();
  const size_t slow = (leader + 1) % 3;
  nodes.settle();
  nodes.slow_log(slow, 1'000'000);
  ASSERT_TRUE(nodes.put(leader, "other", "v").ok());
  const api::Command add = api::Increment{.key = "n", .delta = 1};
  nodes.network().set_tap(
      [](Passing& passing) { return is(passing, node::PeerMessage::kWriteInLane) ? Fate::kDrop : Fate::kPass; });
  const auto first = nodes.begin_request(slow, {.commands = {&add, 1}, .lane = 1});
  nodes.until([&] { return !nodes.replica(slow).takes_requests(nodes.loop(slow).now()); });
  nodes.network().set_tap(nullptr);
  ASSERT_FALSE(first->has_value());
  const auto second = nodes.begin_request(slow, {.commands = {&add, 1}, .lane = 1});
  nodes.until([&] { return first->has_value() || second->has_value(); });
  EXPECT_TRUE(first->has_value());
}

// The node has no replica. Its first write is lost on the way, and so is the answer to its second.
TEST(ScenarioOrder, a_write_that_was_overtaken_is_not_sent_to_the_next_leader) {
  Nodes nodes(305, 4, with(1, 3, 2));
  balance(nodes, "off");
  const size_t leader = nodes.wait_leader(kOne);
  size_t outside = 0;
  while (nodes.has_replica(outside, kOne)) ++outside;
  const auto put = [&](std::string_view value) {
    const api::Command command = api::Put{.key = "k", .value = value};
    return nodes.begin_request(outside, {.commands = {&command, 1}, .lane = 1});
  };
  ASSERT_TRUE(nodes.put(outside, "k", "0").ok());
  nodes.network().set_tap([is_first = true](Passing& passing) mutable {
    return is(passing, node::PeerMessage::kWriteInLane) && std::exchange(is_first, false) ? Fate::kDrop : Fate::kPass;
  });
  nodes.world().cut(nodes.host_id(leader), nodes.host_id(outside));
  const auto first = put("1");
  const auto second = put("2");
  nodes.pass(Millis(50));
  nodes.crash(leader);
  ASSERT_TRUE(nodes.until([&] { return first->has_value() && second->has_value(); }));
  EXPECT_EQ((*second)->status.to_string(), "ok");
  EXPECT_EQ(nodes.get(outside, "k").value, "2");
}

// The node has no replica. The leader refuses its first write, which arrives with another term, and takes the second.
void expect_refused_write_to_stay_behind(Micros delay_of_answers) {
  const testing::ExpectProbe reached("a later write has passed one that its leader has refused");
  Nodes nodes(305, 4, with(1, 3, 2));
  balance(nodes, "off");
  size_t outside = 0;
  while (nodes.has_replica(outside, kOne)) ++outside;
  ASSERT_TRUE(nodes.put(outside, "k", "0").ok());
  nodes.world().slow_link(nodes.host_id(nodes.wait_leader(kOne)), nodes.host_id(outside), delay_of_answers);
  nodes.network().set_tap([is_first = true](Passing& passing) mutable {
    if (is(passing, node::PeerMessage::kWriteInLane) && std::exchange(is_first, false)) ++passing.body.at(1);
    return Fate::kPass;
  });
  std::vector<Pending<api::WriteReply>> answers;
  for (const std::string_view value : {"1", "2"}) {
    const api::Command command = api::Put{.key = "k", .value = value};
    answers.push_back(nodes.begin_request(outside, {.commands = {&command, 1}, .lane = 1}));
  }
  ASSERT_TRUE(nodes.until([&] { return answers[0]->has_value() && answers[1]->has_value(); }));
  EXPECT_EQ((*answers[0])->status.code(), ErrorCode::kUnavailable);
  EXPECT_EQ(nodes.get(outside, "k").value, "2");
}

TEST(ScenarioOrder, a_refused_write_does_not_come_again_behind_a_later_one) {
  expect_refused_write_to_stay_behind(Micros(0));
}

TEST(ScenarioOrder, nor_if_a_follower_tells_of_the_later_one_before_the_refusal_arrives) {
  expect_refused_write_to_stay_behind(Millis(1'000));
}

TEST(ScenarioOrder, a_write_behind_a_slow_script_holds_back_its_lane_and_no_other) {
  Nodes nodes(303, 3, [](size_t, node::NodeOptions& options) {
    options.script_steps_on_loop_max = 20;
    options.script_steps_max = 2000;
  });
  const size_t leader = nodes.wait_leader();
  constexpr std::string_view kSlow = "for i = 1, 500000 do end return redis.call('set', 'data', 0)";
  const std::string sha = lua::sha1_hex(kSlow);
  const std::string bytes = write_fields(server::ScriptRequest{.sha = sha, .text = kSlow});
  for (const size_t through : {leader, (leader + 1) % 3}) {
    const auto slow = nodes.begin_write(leader, {api::declared("data"), api::Script{.key = "data", .bytes = bytes}});
    const auto put = [&](std::string_view key, uint64_t lane) {
      const api::Command command = api::Put{.key = key};
      return nodes.begin_request(through, {.commands = {&command, 1}, .lane = lane});
    };
    const auto data = put("data", 1);
    const auto ready = put("ready", 1);
    const auto other = put("other", 2);
    nodes.until([&] { return slow->has_value() && data->has_value() && ready->has_value() && other->has_value(); });
    EXPECT_LT((*other)->position.version, (*slow)->position.version);
    EXPECT_LT((*slow)->position.version, (*data)->position.version);
    EXPECT_LT((*data)->position.version, (*ready)->position.version);
  }
}

class WatchedAbsence : public ::testing::Test {
 protected:
  void watch() { since_ = nodes_.write(0, {api::Put{.key = "other"}}).position.version; }
  void come_and_go(std::string_view key, const api::Command& erase) {
    ASSERT_TRUE(nodes_.put(1, key, "1").ok());
    ASSERT_TRUE(nodes_.write(2, {erase}).status.ok());
  }
  bool exec() {
    const api::Command commands[] = {
        api::Compare{.key = "k", .condition = api::Condition::kIfAbsentSince, .if_version = since_},
        api::Increment{.key = "{k}paid", .delta = 1}};
    const auto answer = nodes_.begin_request(1, {.commands = commands, .branches = {.compares = 1}});
    nodes_.until([&] { return answer->has_value(); });
    EXPECT_TRUE((*answer)->status.ok()) << (*answer)->status.to_string();
    EXPECT_EQ((*answer)->results.at(0).applied, (*answer)->results.at(1).applied);
    return (*answer)->results.at(0).applied;
  }

  Nodes nodes_{304, 3, with(2, 3, 2)};
  Version since_;
};

TEST_F(WatchedAbsence, ends_however_the_key_has_gone) {
  const flux::testing::ExpectProbe reached("a watched key has come and gone");
  balance(nodes_, "off");
  for (const ShardId shard : shards_of(nodes_, 0, kTwo)) begin_move(nodes_, shard, kOne);
  wait_quiet(nodes_);
  const api::Command erasures[] = {
      api::Delete{.key = "k"}, api::SetExpiry{.key = "k", .expiry = in(1)},
      api::Copy{.source = "k", .destination = "{k}2", .replace = true, .remove_source = true}, api::DeleteAll{}};
  for (const api::Command& erase : erasures) {
    watch();
    come_and_go("k", erase);
    nodes_.pass(Millis(2));
    EXPECT_FALSE(exec()) << erase.index();
    watch();
    come_and_go("{k}another", api::Delete{.key = "{k}another"});
    EXPECT_TRUE(exec()) << erase.index();
  }
  watch();
  come_and_go("k", api::Delete{.key = "k"});
  nodes_.make_leader((nodes_.wait_leader(kOne) + 1) % 3, kOne);
  EXPECT_FALSE(exec()) << "another leader";
  for (const ShardId shard : shards_of(nodes_, 0, kOne)) begin_move(nodes_, shard, kTwo);
  wait_quiet(nodes_);
  EXPECT_FALSE(exec()) << "another group";
}

TEST(ScenarioOrder, holds_when_the_cluster_changes_while_a_lost_leader_gives_a_pipeline_back) {
  const testing::ExpectProbe reached("a write that has come back waits for later ones");
  Nodes nodes(310, 4, with(1, 3, 2));
  balance(nodes, "off");
  std::vector<size_t> voters = {0, 1, 2, 3};
  std::ranges::sort(voters, {}, [&](size_t i) { return std::pair(!nodes.has_replica(i), i); });
  const size_t old = voters[0], next = voters[1], outside = voters[3];
  nodes.make_leader(next, kControlGroup);
  nodes.make_leader(old);
  Pipeline pipeline(nodes, outside);
  pipeline.send();
  pipeline.check();
  // The node learns of the next leader only when both writes have come back.
  nodes.network().set_tap(
      [](Passing& passing) { return is(passing, node::PeerMessage::kOutcomes) ? Fate::kDrop : Fate::kPass; });
  nodes.world().slow_link(nodes.host_id(outside), nodes.host_id(old), Millis(200));
  pipeline.send();
  nodes.pass(Millis(150));
  pipeline.send();
  nodes.make_leader(next);
  nodes.pass(Millis(70));
  ASSERT_TRUE(nodes.change(next, api::CreateKeyspace{.name = "other"}).status.ok());
  nodes.pass(Millis(200));
  nodes.network().set_tap(nullptr);
  pipeline.check();
}

}  // namespace
}  // namespace flux::sim
