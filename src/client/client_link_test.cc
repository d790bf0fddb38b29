// Goal: whatever a node answers, even nothing, the client reports the outcome of each request correctly and once.
#include <gtest/gtest.h>

#include <optional>

#include "api/dropped_keyspace.h"
#include "base/testing/expect_probe.h"
#include "client/client.h"
#include "ctrl/config_delta.h"
#include "env/testing/fake_net.h"
#include "net/testing/frames.h"

namespace flux::client {
namespace {

// A client with one node, whose part the test plays.
class ClientLinkTest : public ::testing::Test {
 protected:
  ClientLinkTest() { open({}); }
  void open(ClientOptions options) {
    options.endpoints = {{"far", 1}};
    client.reset();  // each client takes the loop's hook
    client = std::make_unique<Client>(loop, network, options, Rng(1));
    loop.settle();
  }
  std::shared_ptr<env::testing::FakeWire> wire() { return network.dialled.back(); }
  void give(uint8_t type, uint64_t id, std::string_view body) {
    wire()->give(net::testing::framed(type, id, body));
    loop.settle();
  }
  void greet() {
    give(net::kHelloAcceptedType, 0,
         net::encode_hello(
             {.cluster = net::ClusterId(7), .node = NodeId(1), .name = "n1", .peer_address = {}, .starts = {}}));
  }
  void greet_from(env::testing::FakeWire& node, uint64_t recovery) {
    net::Hello hello{.cluster = net::ClusterId(7), .node = NodeId(1 + recovery), .name = "n", .versions = {}};
    hello.recovery = recovery;
    node.give(net::testing::framed(net::kHelloAcceptedType, 0, net::encode_hello(hello)));
    loop.settle();
  }
  // The ids of the requests of a type that have arrived since the last call.
  std::vector<uint64_t> arrived(net::WireMessage type) {
    const std::string bytes = wire()->take();
    std::vector<uint64_t> ids;
    for (const net::FrameMessage& message : net::testing::messages_of(bytes)) {
      if (message.type == static_cast<uint8_t>(type)) ids.push_back(message.request_id);
    }
    return ids;
  }
  // Runs the loop until a request of the type arrives, and returns its id.
  uint64_t await(net::WireMessage type) {
    for (int i = 0; i < 1'000; ++i) {
      if (const std::vector<uint64_t> ids = arrived(type); !ids.empty()) return ids.front();
      loop.advance(Millis(1));
    }
    ADD_FAILURE() << "no request";
    return 0;
  }
  void answer_write(uint64_t id, const api::WriteReply& reply, ConfigNum config = {}) {
    std::string body;
    net::begin_wire_answer(body, config, kNobody);
    api::encode_results(body, reply);
    give(net::kReplyType, id, body);
  }
  void refuse(uint64_t id, ErrorCode code) { answer_write(id, {.status = Status(code, "so it says")}); }
  std::shared_ptr<std::optional<Status>> begin_increment(api::SessionRef session = {}) {
    auto outcome = std::make_shared<std::optional<Status>>();
    const api::Command command = api::Increment{.key = "n", .delta = 1};
    client->write({.commands = std::span(&command, 1), .session = session}, [outcome](const api::WriteReply& reply) {
      EXPECT_FALSE(outcome->has_value()) << "answered twice";
      *outcome = reply.status;
    });
    loop.settle();
    return outcome;
  }
  static constexpr api::SessionRef kSession{.client = 9, .sequence = 1};

  env::testing::FakeLoop loop;
  env::testing::FakeNetwork network;
  std::unique_ptr<Client> client;
};

TEST_F(ClientLinkTest, what_was_turned_away_is_asked_again) {
  greet();
  const auto outcome = begin_increment();
  for (const ErrorCode code : {ErrorCode::kNotLeader, ErrorCode::kWrongShard, ErrorCode::kUnavailable}) {
    refuse(await(net::WireMessage::kWrite), code);
    EXPECT_FALSE(outcome->has_value());
  }
  answer_write(await(net::WireMessage::kWrite), {.results = {{.integer = 1, .value = {}}}});
  ASSERT_TRUE(outcome->has_value());
  EXPECT_TRUE((*outcome)->ok()) << (*outcome)->to_string();
}

TEST_F(ClientLinkTest, a_relayed_request_logs_in_again_once) {
  give(net::kHelloAcceptedType, 0,
       net::encode_hello({.cluster = net::ClusterId(7),
                          .node = NodeId(1),
                          .name = "n1",
                          .peer_address = {},
                          .starts = {},
                          .versions = {.min = kVersion1, .max = kVersion2}}));
  const auto answer = [&](net::WireMessage type, const std::string& fields) {
    std::string body;
    net::begin_wire_answer(body, {}, kNobody);
    give(net::kReplyType, await(type), body + fields);
  };
  uint64_t logins = 0;
  const auto log_in_and_answer = [&](ErrorCode code) {
    answer(net::WireMessage::kWithContext, write_fields(net::LoginAnswer{.number = ++logins}));
    answer(net::WireMessage::kRelayAs, write_fields(net::RelayAnswer{.code = static_cast<uint8_t>(code)}));
  };
  for (const ErrorCode second : {ErrorCode::kOk, ErrorCode::kUnauthenticated}) {
    std::optional<ErrorCode> outcome;
    client->relay("request", std::make_shared<Identity>("app", "secret", ""),
                  [&](const Result<std::string_view>& result) { outcome = result.status().code(); });
    log_in_and_answer(ErrorCode::kUnauthenticated);
    EXPECT_FALSE(outcome.has_value());
    log_in_and_answer(second);
    EXPECT_EQ(outcome, second);
  }
}

TEST_F(ClientLinkTest, a_relayed_request_ends_when_another_node_has_a_later_timeline) {
  client->set_endpoints({{"far", 1}, {"near", 1}});
  loop.settle();
  greet_from(*network.dialled.at(network.dialled.size() - 2), 0);
  std::optional<ErrorCode> outcome;
  client->relay("listen", std::make_shared<Identity>(),
                [&](const Result<std::string_view>& result) { outcome = result.status().code(); });
  loop.settle();
  EXPECT_EQ(outcome, std::nullopt);
  greet_from(*wire(), 1);
  EXPECT_EQ(outcome, ErrorCode::kOutcomeUnknown);
}

TEST_F(ClientLinkTest, no_relayed_request_passes_one_of_its_sender_that_a_lost_node_has) {
  client->set_endpoints({{"far", 1}, {"near", 1}});
  loop.settle();
  std::vector<ErrorCode> outcomes;
  const auto publish = [&](const std::shared_ptr<bool>& has_stray) {
    const auto note = [&](const Result<std::string_view>& result) { outcomes.push_back(result.status().code()); };
    client->relay("publish", std::make_shared<Identity>(), note, has_stray);
    loop.settle();
  };
  const auto sender = std::make_shared<bool>(false);
  greet_from(*network.dialled.at(network.dialled.size() - 2), 0);
  publish(sender);
  greet_from(*wire(), 1);
  publish(sender);
  publish(std::make_shared<bool>(false));
  EXPECT_EQ(outcomes, (std::vector{ErrorCode::kOutcomeUnknown, ErrorCode::kUnavailable}));
  EXPECT_EQ(arrived(net::WireMessage::kRelayAs).size(), 1U);
}

TEST_F(ClientLinkTest, other_refusals_are_passed_on) {
  greet();
  for (const ErrorCode code : {ErrorCode::kOverloaded, ErrorCode::kOutOfMemory, ErrorCode::kTooLarge,
                               ErrorCode::kSessionExpired, ErrorCode::kCrossShard}) {
    const auto outcome = begin_increment(kSession);
    refuse(await(net::WireMessage::kWrite), code);
    ASSERT_TRUE(outcome->has_value());
    EXPECT_EQ((*outcome)->code(), code);
  }
}

TEST_F(ClientLinkTest, a_write_whose_answer_is_lost_is_sent_again_only_in_a_session) {
  greet();
  const auto once = begin_increment(kSession);
  const auto unsafe = begin_increment();
  EXPECT_EQ(arrived(net::WireMessage::kWrite).size(), 2u);
  wire()->hang_up();
  loop.settle();
  ASSERT_TRUE(unsafe->has_value());
  EXPECT_EQ((*unsafe)->code(), ErrorCode::kOutcomeUnknown);
  EXPECT_FALSE(once->has_value());
  loop.advance(Millis(100));
  greet();
  answer_write(await(net::WireMessage::kWrite), {.results = {{.integer = 1, .value = {}}}});
  ASSERT_TRUE(once->has_value());
  EXPECT_TRUE((*once)->ok());
}

// The answer to the second attempt does not tell what happened to the first.
TEST_F(ClientLinkTest, a_refusal_after_a_lost_answer_is_no_refusal) {
  for (const ErrorCode code : {ErrorCode::kSessionExpired, ErrorCode::kStaleRequest, ErrorCode::kOverloaded}) {
    greet();
    const auto outcome = begin_increment(kSession);
    await(net::WireMessage::kWrite);
    wire()->hang_up();
    loop.settle();
    loop.advance(Millis(100));
    greet();
    refuse(await(net::WireMessage::kWrite), code);
    ASSERT_TRUE(outcome->has_value());
    EXPECT_EQ((*outcome)->code(), ErrorCode::kOutcomeUnknown);
    open({});
  }
}

TEST_F(ClientLinkTest, time_ends_what_nobody_answers) {
  const auto nobody = begin_increment();
  loop.advance(Millis(10'001));
  ASSERT_TRUE(nobody->has_value());
  EXPECT_EQ((*nobody)->code(), ErrorCode::kUnavailable) << "it was never sent";
  open({});
  greet();
  const auto sent = begin_increment();
  const uint64_t id = await(net::WireMessage::kWrite);
  for (int second = 0; second < 10; ++second) {
    loop.advance(Millis(1'000));
    if (!sent->has_value()) give(net::kPongType, 0, {});
  }
  loop.advance(Millis(100));
  ASSERT_TRUE(sent->has_value());
  EXPECT_EQ((*sent)->code(), ErrorCode::kOutcomeUnknown) << "it may be under way";
  answer_write(id, {.results = {{.integer = 1, .value = {}}}});  // too late: ignored
}

TEST_F(ClientLinkTest, patience_waits_for_the_answer_of_a_living_node_and_tries_nothing_again) {
  open({.request_timeout = Millis(1'000), .patience = Millis(20'000)});
  greet();
  const auto wait_seconds = [&](int seconds) {
    for (int i = 0; i < seconds; ++i) loop.advance(Millis(1'000)), give(net::kPongType, 0, {});
  };
  const auto served = begin_increment(), refused = begin_increment(), forgotten = begin_increment();
  const std::vector<uint64_t> ids = arrived(net::WireMessage::kWrite);
  ASSERT_EQ(ids.size(), 3U);
  wait_seconds(10);
  answer_write(ids[0], {.results = {{.integer = 1, .value = {}}}});
  refuse(ids[1], ErrorCode::kNotLeader);
  EXPECT_TRUE(served->value().ok());
  EXPECT_EQ(refused->value().code(), ErrorCode::kNotLeader);
  wait_seconds(10);
  EXPECT_TRUE(arrived(net::WireMessage::kWrite).empty());
  EXPECT_FALSE(forgotten->has_value());
  wait_seconds(2);
  EXPECT_EQ(forgotten->value().code(), ErrorCode::kOutcomeUnknown);

  const auto lost = begin_increment();
  loop.advance(Millis(3'000));
  EXPECT_EQ(lost->value().code(), ErrorCode::kOutcomeUnknown) << "the node is silent";
}

TEST_F(ClientLinkTest, nonsense_for_an_answer_is_no_answer) {
  greet();
  std::string no_results;
  net::begin_wire_answer(no_results, ConfigNum(), kNobody);
  api::encode_results(no_results, {});
  for (const std::string_view nonsense :
       {std::string_view(), std::string_view("\1"), std::string_view("\0\0?", 3), std::string_view(no_results)}) {
    const auto outcome = begin_increment();
    give(net::kReplyType, await(net::WireMessage::kWrite), nonsense);
    ASSERT_TRUE(outcome->has_value());
    EXPECT_EQ((*outcome)->code(), ErrorCode::kOutcomeUnknown) << (*outcome)->to_string();
  }
}

// The map is from a newer version: the client works without it, and does not ask for it again and again.
TEST_F(ClientLinkTest, a_map_that_cannot_be_read_is_asked_for_once) {
  greet();
  std::string map;
  net::begin_wire_answer(map, ConfigNum(5), kNobody);
  give(net::kReplyType, await(net::WireMessage::kMap), map + "from the future");
  const auto asks_for_map = [&](ConfigNum newest) {
    const auto outcome = begin_increment();
    answer_write(await(net::WireMessage::kWrite), {.results = {{.integer = 1, .value = {}}}}, newest);
    EXPECT_TRUE(outcome->has_value() && (*outcome)->ok());
    return !arrived(net::WireMessage::kMap).empty();
  };
  EXPECT_FALSE(asks_for_map(ConfigNum(5)));
  EXPECT_TRUE(asks_for_map(ConfigNum(6)));
}

TEST_F(ClientLinkTest, a_watch_outlasts_a_node_that_is_behind_and_ends_without_the_right) {
  greet();
  ctrl::Config config;
  config.num = ConfigNum(5);
  const NodeId node(1);
  config.nodes[node] = {.record = {.id = node, .name = "n1", .addresses = {}}};
  config.groups[GroupId(3)] = {
      .id = GroupId(3), .born = {}, .founders = {node}, .voters = {node}, .learners = {}, .leader = node};
  config.keyspaces[KeyspaceId(1)] = {
      .id = KeyspaceId(1), .name = "default", .shards = {{.id = ShardId(1), .start = "", .group = GroupId(3)}}};
  const auto answer = [&](uint64_t id, ConfigNum num, std::string_view body) {
    std::string bytes;
    net::begin_wire_answer(bytes, num, kNobody);
    give(net::kReplyType, id, bytes + std::string(body));
  };
  const auto refuse_read = [&](ConfigNum num, ErrorCode code) {
    std::string body;
    ASSERT_TRUE(api::OwnedReadReply::encode({.status = Status(code, "so it says")}, body).ok());
    answer(await(net::WireMessage::kRead), num, body);
  };
  answer(await(net::WireMessage::kMap), config.num, ctrl::encode_config(config));
  const std::unique_ptr<api::FeedStream> stream = client->watch({}, std::nullopt);
  std::vector<ErrorCode> ends;
  stream->next([&](const api::FeedBatch& batch) { ends.push_back(batch.status.code()); });
  loop.settle();
  refuse_read(ConfigNum(4), ErrorCode::kNotFound);  // it does not know the group yet
  refuse_read(ConfigNum(5), ErrorCode::kUnavailable);
  EXPECT_TRUE(ends.empty());
  refuse_read(ConfigNum(5), ErrorCode::kPermissionDenied);
  loop.settle();
  EXPECT_EQ(ends, std::vector{ErrorCode::kPermissionDenied});
}

TEST_F(ClientLinkTest, a_refused_write_waits_for_the_later_ones_of_its_lane_and_does_not_follow_them) {
  const net::Hello hello{.cluster = net::ClusterId(7),
                         .node = NodeId(1),
                         .name = "n1",
                         .peer_address = {},
                         .starts = {},
                         .versions = {.min = kVersion1, .max = kVersion2}};
  give(net::kHelloAcceptedType, 0, net::encode_hello(hello));
  const api::Command command = api::Append{.key = "k", .value = "x"};
  std::optional<ErrorCode> outcomes[2];
  for (std::optional<ErrorCode>& outcome : outcomes) {
    client->write({.commands = std::span(&command, 1), .lane = 1},
                  [&outcome](const api::WriteReply& reply) { outcome = reply.status.code(); });
  }
  loop.settle();
  const std::vector<uint64_t> ids = arrived(net::WireMessage::kInLane);
  ASSERT_EQ(ids.size(), 2u);
  refuse(ids[0], ErrorCode::kUnavailable);
  loop.advance(Millis(100));
  answer_write(ids[1], {.results = {{.integer = 1, .value = {}}}});
  loop.advance(Millis(100));
  EXPECT_TRUE(arrived(net::WireMessage::kInLane).empty());
  EXPECT_EQ(outcomes[0], ErrorCode::kUnavailable);
  EXPECT_EQ(outcomes[1], ErrorCode::kOk);
}

TEST_F(ClientLinkTest, more_requests_than_it_keeps_are_refused) {
  open({.requests_max = 2});
  begin_increment();
  begin_increment();
  const auto third = begin_increment();
  ASSERT_TRUE(third->has_value());
  EXPECT_EQ((*third)->code(), ErrorCode::kOverloaded);
}

TEST_F(ClientLinkTest, a_keyspace_counts_as_dropped_only_if_the_node_says_so_twice) {
  const testing::ExpectProbe reached("a client doubts that a keyspace is dropped");
  greet();
  for (const bool is_dropped : {false, true}) {
    const auto outcome = begin_increment();
    const api::WriteReply dropped{.status = api::dropped_keyspace()}, served{.results = {{.integer = 1, .value = {}}}};
    answer_write(await(net::WireMessage::kWrite), dropped);
    ASSERT_FALSE(outcome->has_value());
    answer_write(await(net::WireMessage::kWrite), is_dropped ? dropped : served);
    EXPECT_EQ(outcome->value(), is_dropped ? dropped.status : Status());
  }
}

}  // namespace
}  // namespace flux::client
