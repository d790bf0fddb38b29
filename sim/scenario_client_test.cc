// Goal: a program that uses the C++ client finds the nodes that serve its keys through every change of the cluster, and
// gets correct results for its writes.
#include <gtest/gtest.h>

#include <set>

#include "api/limits.h"
#include "base/testing/expect_probe.h"
#include "client/client.h"
#include "client/session_writer.h"
#include "scenario_shards.h"

namespace flux::sim {
namespace {

using node::PeerMessage;

// A program with the C++ client, on a host of its own.
class Program {
 public:
  static constexpr uint64_t kHost = 100;
  Program(Nodes& nodes, const std::vector<size_t>& told, Micros timeout = Millis(10'000))
      : nodes_(nodes),
        loop_(nodes.world(), kHost, clock_),
        client_(loop_, nodes.network(), options(nodes, told, timeout), Rng(nodes.world().rng().next())) {}

  client::Client& client() { return client_; }
  // Writes in sessions that the client opens itself.
  Pending<api::WriteReply> begin_once(const api::Command& command) {
    auto pending = std::make_shared<std::optional<api::WriteReply>>();
    loop_.post([this, command, pending] {
      sessions_.write({.commands = std::span(&command, 1)}, [pending](api::WriteReply reply) {
        EXPECT_FALSE(pending->has_value()) << "answered twice";
        *pending = std::move(reply);
      });
    });
    return pending;
  }
  api::WriteReply write_once(const api::Command& command) {
    const auto pending = begin_once(command);
    nodes_.until([&] { return pending->has_value(); });
    return pending->value_or(api::WriteReply{.status = Status(ErrorCode::kCancelled, "no answer")});
  }
  Pending<api::WriteReply> begin(const api::Command& command, api::SessionRef session = {},
                                 api::KeyspaceRef keyspace = {}) {
    auto pending = std::make_shared<std::optional<api::WriteReply>>();
    loop_.post([this, command, session, keyspace, pending] {
      client_.write({.commands = std::span(&command, 1), .keyspace = keyspace, .session = session},
                    [pending](api::WriteReply reply) {
                      EXPECT_FALSE(pending->has_value()) << "answered twice";
                      *pending = std::move(reply);
                    });
    });
    return pending;
  }
  api::WriteReply write(const api::Command& command, api::SessionRef session = {}) {
    const auto pending = begin(command, session);
    nodes_.until([&] { return pending->has_value(); });
    return pending->value_or(api::WriteReply{.status = Status(ErrorCode::kCancelled, "no answer")});
  }
  // The first command is the guard.
  api::WriteReply transact(const std::vector<api::Command>& commands) {
    std::optional<api::WriteReply> answer;
    loop_.post([&] {
      sessions_.write({.commands = commands, .branches = {.compares = 1}},
                      [&](api::WriteReply reply) { answer = std::move(reply); });
    });
    nodes_.until([&] { return answer.has_value(); });
    return answer.value_or(api::WriteReply{.status = Status(ErrorCode::kCancelled, "no answer")});
  }
  Pending<Seen> begin_get(const std::string& key) {
    auto pending = std::make_shared<std::optional<Seen>>();
    loop_.post([this, key, pending] {
      const std::string_view view = key;
      client_.read({.what = api::GetRequest{.keys = std::span(&view, 1)}}, [pending](const api::ReadReply& reply) {
        EXPECT_FALSE(pending->has_value()) << "answered twice";
        Seen seen{.status = reply.status, .value = {}, .deadline = {}};
        if (reply.status.ok() && reply.items[0].found) seen.value = std::string(reply.items[0].value);
        *pending = std::move(seen);
      });
    });
    return pending;
  }
  Seen get(const std::string& key) {
    const auto pending = begin_get(key);
    nodes_.until([&] { return pending->has_value(); });
    return pending->value_or(Seen{.status = Status(ErrorCode::kCancelled, "no answer"), .value = {}, .deadline = {}});
  }
  void wait_map() {
    nodes_.until([&] { return client_.config_num() != ConfigNum(); });
  }

 private:
  static client::ClientOptions options(Nodes& nodes, const std::vector<size_t>& told, Micros timeout) {
    client::ClientOptions options{.endpoints = {}, .name = "program", .request_timeout = timeout};
    for (const size_t i : told) options.endpoints.push_back(nodes.wire_address(i));
    return options;
  }

  Nodes& nodes_;
  const Clock clock_;
  SimLoop loop_;
  client::Client client_;
  client::SessionWriter sessions_{loop_, client_, Rng(7)};
};

// The client knows one node and learns the others from it. Soon its requests are no longer forwarded between nodes.
TEST(ScenarioClient, requests_go_straight_to_leaders) {
  Nodes nodes(301, 3, with(6, 3, 12));
  Program program(nodes, {1});
  program.wait_map();
  const auto ask_all = [&] {
    for (int i = 0; i < 60; ++i) {
      const std::string key = "k" + std::to_string(i);
      EXPECT_TRUE(program.write(api::Put{.key = key, .value = "v"}).status.ok());
      EXPECT_EQ(program.get(key).value, "v");
    }
  };
  ask_all();
  size_t passed_on = 0;
  nodes.network().set_tap([&](Passing& passing) {
    for (const PeerMessage type : {PeerMessage::kWrite, PeerMessage::kRoutedRead}) {
      if (is(passing, type)) ++passed_on;
    }
    return Fate::kPass;
  });
  ask_all();
  EXPECT_EQ(passed_on, 0u);
  // After a transfer of leadership, the client knows the new leader after one answer.
  const size_t old = nodes.wait_leader(kOne);
  nodes.make_leader((old + 1) % 3, kOne);
  ask_all();
  passed_on = 0;
  ask_all();
  EXPECT_EQ(passed_on, 0u);
}

// All shards have moved since the client got its map, and some of the nodes in the map are gone.
TEST(ScenarioClient, a_map_from_yesterday_is_made_new) {
  Nodes nodes(302, 6, with(2, 3, 4));
  balance(nodes, "off");
  Program program(nodes, {0, 1, 2});
  program.wait_map();
  for (int i = 0; i < 40; ++i) {
    EXPECT_TRUE(program.write(api::Put{.key = "k" + std::to_string(i), .value = "1"}).status.ok());
  }
  const ConfigNum before = program.client().config_num();
  const std::set<NodeId> sources = nodes.cluster_state(0)->config->group(kOne)->voters;
  for (const ShardId shard : shards_of(nodes, 0, kOne)) begin_move(nodes, shard, kTwo);
  wait_quiet(nodes);
  size_t killed = 0;
  for (size_t i = 0; i < 6 && killed < 1; ++i) {
    if (sources.contains(nodes.id(i)) && nodes.leader(kControlGroup) != i) nodes.kill(i), ++killed;
  }
  for (int i = 0; i < 40; ++i) {
    const std::string key = "k" + std::to_string(i);
    EXPECT_EQ(program.get(key).value, "1");
    EXPECT_TRUE(program.write(api::Put{.key = key, .value = "2"}).status.ok());
  }
  const size_t asked = somebody(nodes);
  nodes.until([&] { return program.client().config_num() == nodes.cluster_state(asked)->config->num; });
  EXPECT_GT(program.client().config_num(), before);
}

// The leader dies and its answer is lost: the client sends the request again, and it takes effect once.
TEST(ScenarioClient, a_write_in_a_session_counts_once_whoever_dies) {
  Nodes nodes(303, 3);
  Program program(nodes, {0, 1, 2}, Millis(30'000));
  program.wait_map();
  constexpr uint64_t kSession = 7;
  ASSERT_TRUE(program.write(api::OpenSession{.client = kSession, .opened = {}}).status.ok());
  Rng rng(303);
  size_t lost = 0;
  for (uint64_t sequence = 1; sequence <= 40; ++sequence) {
    const auto pending =
        program.begin(api::Increment{.key = "n", .delta = 1}, {.client = kSession, .sequence = sequence});
    // Kill the leader at any time between the first byte and the answer.
    nodes.pass(Micros(static_cast<int64_t>(rng.below(3'000))));
    const size_t dying = nodes.wait_leader();
    if (!pending->has_value()) ++lost;
    nodes.kill(dying);
    nodes.until([&] { return pending->has_value(); });
    ASSERT_TRUE((*pending)->status.ok()) << (*pending)->status.to_string();
    EXPECT_EQ((*pending)->results.at(0).integer, static_cast<int64_t>(sequence));
    ASSERT_TRUE(nodes.start(dying).ok());
    nodes.settle();
  }
  EXPECT_GT(lost, 10u) << "most deaths came too late to matter";
  EXPECT_EQ(program.get("n").value, "40");
}

// A group without quorum holds up the writes of its own keys only.
TEST(ScenarioClient, a_dead_group_does_not_stop_writes_to_others) {
  Nodes nodes(307, 6, with(2, 3, 4));
  balance(nodes, "off");
  Program program(nodes, {0, 1, 2, 3, 4, 5}, Millis(3'000));
  program.wait_map();
  const size_t asked = somebody(nodes);
  const std::set<NodeId> dying = nodes.cluster_state(asked)->config->group(kTwo)->voters;
  size_t killed = 0;
  for (size_t i = 0; i < 6 && killed < 2; ++i) {
    if (dying.contains(nodes.id(i))) nodes.kill(i), ++killed;
  }
  size_t ok = 0, refused = 0;
  for (int i = 0; i < 12; ++i) {
    const api::WriteReply reply = program.write_once(api::Increment{.key = "n" + std::to_string(i), .delta = 1});
    EXPECT_TRUE(!reply.status.ok() || reply.position.group == kOne);
    reply.status.ok() ? ++ok : ++refused;
  }
  EXPECT_GT(ok, 0u);
  EXPECT_GT(refused, 0u) << "all keys are in one group, so this proves nothing";
}

// The group has forgotten the session, and after the move of a shard the keys are in another group.
TEST(ScenarioClient, a_lost_session_is_replaced_and_the_write_counts_once) {
  const flux::testing::ExpectProbe reached("a client opens another session for a write");
  Nodes nodes(308, 6, [](size_t i, node::NodeOptions& options) {
    with(2, 3, 4)(i, options);
    options.limits.sessions_max = 2;
  });
  balance(nodes, "off");
  Program program(nodes, {0, 1, 2, 3, 4, 5}, Millis(30'000));
  program.wait_map();
  for (int64_t round = 1; round <= 4; ++round) {
    for (int i = 0; i < 8; ++i) {
      const std::string key = "n" + std::to_string(i);
      const api::WriteReply reply = program.write_once(api::Increment{.key = key, .delta = 1});
      ASSERT_TRUE(reply.status.ok()) << reply.status.to_string();
      EXPECT_EQ(reply.results.at(0).integer, round);
    }
    // Other clients push the session out.
    for (uint64_t client = 1; client <= 3; ++client) {
      ASSERT_TRUE(program.write(api::OpenSession{.client = client + 100}).status.ok());
    }
    if (round == 2) {
      for (const ShardId shard : shards_of(nodes, 0, kOne)) begin_move(nodes, shard, kTwo);
      wait_quiet(nodes);
    }
  }
}

// Without a session, a repeated write might count twice. So if its answer is lost, the outcome is unknown and the
// program must decide. Reads are repeated.
TEST(ScenarioClient, without_a_session_a_lost_answer_is_unknown) {
  Nodes nodes(304, 3);
  Program program(nodes, {0, 1, 2});
  program.wait_map();
  ASSERT_TRUE(program.write(api::Increment{.key = "n", .delta = 1}).status.ok());
  const size_t leader = nodes.wait_leader();
  nodes.settle();
  const Index index = nodes.replica(leader).core().last_index() + 1;
  nodes.network().set_tap(drop_append_results);
  const auto counted = program.begin(api::Increment{.key = "n", .delta = 1});
  nodes.until([&] { return nodes.replica(leader).core().last_index() >= index; });
  nodes.kill(leader);
  nodes.network().set_tap(nullptr);
  const auto read = program.begin_get("n");
  nodes.until([&] { return counted->has_value() && read->has_value(); });
  EXPECT_EQ((*counted)->status.code(), ErrorCode::kOutcomeUnknown) << (*counted)->status.to_string();
  EXPECT_TRUE((*read)->status.ok()) << (*read)->status.to_string();
  const std::optional<std::string> value = program.get("n").value;
  EXPECT_TRUE(value == "1" || value == "2") << value.value_or("nothing");
}

TEST(ScenarioClient, the_largest_key_and_value_pass_and_one_byte_more_is_refused) {
  Nodes nodes(306, 3, [](size_t, node::NodeOptions& options) { options.wal_segment_bytes = 64_MiB; });
  Program program(nodes, {0, 1, 2});
  program.wait_map();
  const std::string key(api::kKeyBytesMax, 'k'), value(api::kValueBytesMax, 'v');
  EXPECT_TRUE(program.write(api::Put{.key = key, .value = value}).status.ok());
  EXPECT_TRUE(program.get(key).value == value) << "not printed: it is long";
  EXPECT_EQ(program.write(api::Put{.key = key, .value = value + "v"}).status.code(), ErrorCode::kTooLarge);
  EXPECT_EQ(program.write(api::Put{.key = key + "k", .value = value}).status.code(), ErrorCode::kTooLarge);
  EXPECT_TRUE(program.get(key).value == value) << "not printed: it is long";
}

TEST(ScenarioClient, a_transaction_has_keys_of_any_groups) {
  Nodes nodes(307, 3, with(3, 3, 6));
  Program program(nodes, {0});
  program.wait_map();
  const std::vector<std::string> keys = {"a", "b", "c", "d", "e", "f", "g", "h"};
  std::vector<api::Command> commands = {api::Compare{.key = keys.back(), .condition = api::Condition::kIfAbsent}};
  for (const std::string& key : keys) commands.emplace_back(api::Increment{.key = key, .delta = 1});
  for (const bool holds : {true, false}) {
    const api::WriteReply reply = program.transact(commands);
    ASSERT_EQ(reply.status.to_string(), "ok");
    EXPECT_EQ(reply.results.front().applied, holds);
    EXPECT_EQ(reply.parts.size(), 3u);
    for (const std::string& key : keys) EXPECT_EQ(program.get(key).value, "1");
  }
}

TEST(ScenarioClient, nobody_there_is_a_definite_error_and_not_for_ever) {
  Nodes nodes(305, 3);
  Program program(nodes, {0, 1, 2}, Millis(4'000));
  program.wait_map();
  for (size_t i = 0; i < 3; ++i) nodes.kill(i);
  nodes.pass(Millis(100));
  const api::WriteReply reply = program.write(api::Put{.key = "k", .value = "v"});
  EXPECT_EQ(reply.status.code(), ErrorCode::kUnavailable) << reply.status.to_string();
  EXPECT_EQ(program.get("k").status.code(), ErrorCode::kUnavailable);
  for (size_t i = 0; i < 3; ++i) ASSERT_TRUE(nodes.start(i).ok());
  nodes.settle();
  EXPECT_TRUE(program.write(api::Put{.key = "k", .value = "v"}).status.ok());
  EXPECT_EQ(program.get("k").value, "v");
}

TEST(ScenarioClient, a_dropped_keyspace_is_reported_at_once) {
  Nodes nodes(1, 3);
  ASSERT_TRUE(nodes.change(0, api::CreateKeyspace{.name = "orders"}).status.ok());
  nodes.pass(Millis(1'000));
  Program program(nodes, {0});
  program.wait_map();
  const api::KeyspaceRef orders = program.client().keyspace("orders").value();
  ASSERT_TRUE(nodes.change(0, api::DropKeyspace{.name = "orders"}).status.ok());
  nodes.pass(Millis(1'000));
  const auto written = program.begin(api::Put{.key = "k", .value = "v"}, {}, orders);
  ASSERT_TRUE(nodes.until([&] { return written->has_value(); }, Millis(200)));
  EXPECT_EQ((*written)->status.code(), ErrorCode::kNotFound);
}

TEST(ScenarioClient, flushall_leaves_the_later_writes_of_a_client_without_lanes) {
  Nodes nodes(1, 1);
  Program program(nodes, {0});
  program.wait_map();
  program.begin(api::Put{.key = "earlier", .value = "v"});
  const auto flushed = program.begin(api::DeleteAll{});
  ASSERT_TRUE(program.write(api::Put{.key = "later", .value = "v"}).status.ok());
  ASSERT_TRUE(nodes.until([&] { return flushed->has_value(); }));
  EXPECT_EQ(program.get("earlier").value, std::nullopt);
  EXPECT_EQ(program.get("later").value, "v");
}

}  // namespace
}  // namespace flux::sim
