// Goal: every subscriber gets its messages, in order and between whole replies, and none of them disturbs others.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>

#include "base/rng.h"
#include "env/testing/fake_net.h"
#include "server/access/edit.h"
#include "server/resp/door.h"
#include "server/resp/pubsub/subscriptions.h"
#include "server/testing/fake_keys.h"
#include "server/testing/fake_users.h"

namespace flux::server::resp {
namespace {

using ::testing::AllOf;
using ::testing::ElementsAre;
using ::testing::EndsWith;
using ::testing::Gt;
using ::testing::HasSubstr;
using ::testing::Lt;

// A feed whose batches the test delivers.
class FakeFeeds final : public api::FeedService {
 public:
  std::unique_ptr<api::FeedStream> watch(api::KeyspaceRef, std::optional<Version>) override {
    ++opened;
    return std::make_unique<Stream>(*this);
  }
  std::unique_ptr<api::FeedStream> read(api::KeyspaceRef, Version, Version) override { return nullptr; }
  std::unique_ptr<api::FeedStream> watch_keys(api::KeyspaceRef keyspace) override { return watch(keyspace, {}); }
  void give(std::vector<api::Change> changes, bool has_gap = false) {
    std::exchange(next, nullptr)({.status = {}, .changes = std::move(changes), .memory = {}, .has_gap = has_gap});
  }

  int opened = 0;
  api::TakeBatch next;

 private:
  struct Stream final : api::FeedStream {
    explicit Stream(FakeFeeds& feeds) : feeds_(feeds) {}
    ~Stream() override { feeds_.next = nullptr; }
    void next(api::TakeBatch done) override { feeds_.next = std::move(done); }
    FakeFeeds& feeds_;
  };
};

class PubSubTest : public ::testing::Test {
 protected:
  using Wire = std::shared_ptr<env::testing::FakeWire>;
  void SetUp() override {
    users.set("default", std::string(api::kOpenRules));
    door = Door::open(network, {{.loop = &loop, .kv = &kv, .admin = &admin, .access = &access, .feeds = &feeds}},
                      {.waiting_bytes = &budget,
                       .broadcast = [this](size_t, std::string_view message) { broadcasts.emplace_back(message); }})
               .value();
  }
  std::string ask(const Wire& client, const std::string& requests) {
    client->give(requests);
    loop.settle();
    return client->take();
  }
  void publish(const Wire& client, std::string_view channel, std::string_view payload) {
    ask(client, fmt::format("*3\r\n$7\r\nPUBLISH\r\n${}\r\n{}\r\n${}\r\n{}\r\n", channel.size(), channel,
                            payload.size(), payload));
  }
  void publish(const Wire& client, size_t size) { publish(client, "a", std::string(size, 'x')); }
  static api::Change change(const std::string& encoded, api::ChangeCause cause, uint64_t previous = 1) {
    return {.cause = cause, .version = Version(9), .previous = Version(previous), .key = encoded, .value = "v"};
  }

  env::testing::FakeLoop loop;
  env::testing::FakeNetwork network;
  testing::FakeKeys kv{loop};
  testing::FakeAdmin admin{loop};
  testing::FakeUsers users{admin};
  testing::TurnExecutor hashing;
  access::Access access{users, hashing};
  FakeFeeds feeds;
  ByteBudget budget{64_MiB};
  std::vector<std::string> broadcasts;
  std::unique_ptr<Door> door;
};

TEST_F(PubSubTest, messages_reach_subscribers_and_other_nodes) {
  const Wire one = network.dial();
  const Wire two = network.dial();
  EXPECT_EQ(ask(one, "SUBSCRIBE news news\r\n"),
            "*3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1\r\n*3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1\r\n");
  EXPECT_EQ(ask(one, "PSUBSCRIBE n*\r\n"), "*3\r\n$10\r\npsubscribe\r\n$2\r\nn*\r\n:2\r\n");
  EXPECT_EQ(ask(two, "PUBLISH news a\r\nPUBLISH other b\r\nSPUBLISH news c\r\n"), ":2\r\n:0\r\n:0\r\n");
  EXPECT_EQ(one->take(),
            "*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$1\r\na\r\n"
            "*4\r\n$8\r\npmessage\r\n$2\r\nn*\r\n$4\r\nnews\r\n$1\r\na\r\n");
  // What one door sends, the door of another node takes.
  ASSERT_EQ(broadcasts.size(), 3U);
  EXPECT_EQ(broadcasts.back(), "\1\4news\1c");
  EXPECT_TRUE(door->receive(0, broadcasts.front()).ok());
  EXPECT_FALSE(door->receive(0, broadcasts.front().substr(1)).ok());
  loop.settle();
  EXPECT_THAT(one->take(), EndsWith("$1\r\na\r\n"));
  EXPECT_EQ(broadcasts.size(), 3U) << "only the node of the publisher sends it";
  one->hang_up();
  loop.settle();
  EXPECT_EQ(ask(two, "PUBLISH news a\r\nPUBSUB NUMPAT\r\nPUBSUB CHANNELS\r\n"), ":0\r\n:0\r\n*0\r\n");
}

TEST_F(PubSubTest, a_subscriber_in_resp2_may_send_few_commands) {
  const Wire client = network.dial();
  ask(client, "SUBSCRIBE a\r\n");
  EXPECT_EQ(ask(client, "PING\r\nPING x\r\n"), "*2\r\n$4\r\npong\r\n$0\r\n\r\n*2\r\n$4\r\npong\r\n$1\r\nx\r\n");
  EXPECT_EQ(
      ask(client, "CLIENT LIST\r\n"),
      "-ERR Can't execute 'client|list': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed "
      "in this context\r\n");
  EXPECT_EQ(ask(client, "UNSUBSCRIBE\r\nUNSUBSCRIBE\r\nPING\r\n"),
            "*3\r\n$11\r\nunsubscribe\r\n$1\r\na\r\n:0\r\n*3\r\n$11\r\nunsubscribe\r\n$-1\r\n:0\r\n+PONG\r\n");
  EXPECT_EQ(ask(client, "SSUBSCRIBE a\r\nRESET\r\nPING\r\n"),
            "*3\r\n$10\r\nssubscribe\r\n$1\r\na\r\n:1\r\n+RESET\r\n+PONG\r\n");
  EXPECT_THAT(
      ask(client, "HELLO 3\r\nSUBSCRIBE a\r\nPUBLISH a x\r\n"),
      EndsWith(">3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n>3\r\n$7\r\nmessage\r\n$1\r\na\r\n$1\r\nx\r\n:1\r\n"));
}

// The read takes another turn, so that the confirmation waits for it.
TEST_F(PubSubTest, a_message_follows_the_confirmation_of_its_subscription) {
  const Wire client = network.dial();
  ask(client, "HELLO 3\r\n");
  EXPECT_EQ(
      ask(client, "GET k\r\nSUBSCRIBE a\r\nPUBLISH a x\r\nPING\r\nPUBLISH a y\r\n"),
      "_\r\n>3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n>3\r\n$7\r\nmessage\r\n$1\r\na\r\n$1\r\nx\r\n:1\r\n+PONG\r\n"
      ">3\r\n$7\r\nmessage\r\n$1\r\na\r\n$1\r\ny\r\n:1\r\n");
}

TEST_F(PubSubTest, a_message_does_not_overtake_earlier_writes) {
  const Wire client = network.dial();
  ask(client, "HELLO 3\r\nSUBSCRIBE a\r\n");
  EXPECT_EQ(ask(client, "SET k v\r\nPUBLISH a x\r\n"), "+OK\r\n>3\r\n$7\r\nmessage\r\n$1\r\na\r\n$1\r\nx\r\n:1\r\n");
}

TEST_F(PubSubTest, a_subscriber_that_does_not_read_is_disconnected) {
  const Wire slow = network.dial();
  const Wire idle = network.dial();
  const Wire publisher = network.dial();
  for (const Wire& each : {slow, idle}) {
    ask(each, "SUBSCRIBE a\r\n");
    each->stall(true);
  }
  publish(publisher, kUnreadBytesForLong + 1);
  idle->stall(false);
  loop.settle();
  loop.advance(kUnreadTimeMax / 2);
  idle->stall(true);
  publish(publisher, kUnreadBytesForLong + 1);  // its time begins now
  loop.advance(kUnreadTimeMax / 2);
  idle->stall(false);
  loop.settle();
  EXPECT_TRUE(slow->closed()) << "it had too much for too long";
  EXPECT_FALSE(idle->closed());
  idle->stall(true);
  size_t sent = 0;
  while (sent < 100 && !idle->closed()) publish(publisher, 1_MiB), ++sent;
  EXPECT_EQ(sent, kUnreadBytesMax / 1_MiB);
  EXPECT_EQ(ask(publisher, "PUBLISH a x\r\n"), ":0\r\n");
  EXPECT_EQ(door->stats().subscribers_disconnected, 2U);
}

TEST_F(PubSubTest, slow_subscribers_share_the_memory) {
  std::vector<Wire> slow;
  for (int i = 0; i < 100; ++i) {
    slow.push_back(network.dial());
    ask(slow.back(), fmt::format("SUBSCRIBE a {}\r\n", i));
    slow.back()->stall(true);
  }
  const auto closed = [&] { return std::ranges::count_if(slow, [](const Wire& each) { return each->closed(); }); };
  const Wire publisher = network.dial();
  publish(publisher, 7_MiB);
  EXPECT_EQ(closed(), 0) << "one message takes its memory once";
  EXPECT_THAT(budget.used(), AllOf(Gt(7_MiB), Lt(14_MiB)));
  for (int i = 0; i < 100; ++i) publish(publisher, std::to_string(i), std::string(1_MiB, 'x'));
  EXPECT_EQ(closed(), 46) << "the others fill the budget";
  for (const Wire& each : slow) each->stall(false);
  loop.settle();
  EXPECT_EQ(budget.used(), 0U);
}

TEST_F(PubSubTest, messages_of_any_size_and_replies_keep_their_order_until_the_end) {
  const Wire publisher = network.dial();
  for (uint64_t seed = 0; seed < 40; ++seed) {
    Rng rng(seed);
    const Wire client = network.dial();
    ask(client, "SUBSCRIBE a\r\n");
    std::string expected;
    for (int step = 0; step < 20; ++step) {
      client->stall(rng.chance(0.7));
      if (rng.chance(0.3)) {
        client->give("PING\r\n"), loop.settle();
        expected += "*2\r\n$4\r\npong\r\n$0\r\n\r\n";
        continue;
      }
      std::string payload(rng.chance(0.3) ? rng.below(100) : rng.between(2, 5) * 64_KiB + rng.below(9) - 4, ' ');
      for (size_t at = 0; at < payload.size(); at += 100) payload[at] = static_cast<char>(rng.next());
      publish(publisher, "a", payload);
      expected += fmt::format("*3\r\n$7\r\nmessage\r\n$1\r\na\r\n${}\r\n{}\r\n", payload.size(), payload);
    }
    client->give("QUIT\r\n"), loop.settle();
    client->stall(false), loop.settle();
    EXPECT_TRUE(client->take() == expected + "+OK\r\n" && client->closed()) << "seed " << seed;
  }
}

TEST_F(PubSubTest, names_have_limits) {
  const Wire client = network.dial();
  const std::string name(kChannelBytesMax, 'x');
  const auto request = [](std::string_view command, const std::string& last) {
    return fmt::format("*3\r\n${}\r\n{}\r\n$1\r\na\r\n${}\r\n{}\r\n", command.size(), command, last.size(), last);
  };
  EXPECT_THAT(ask(client, request("SUBSCRIBE", name + "x")), HasSubstr("-ERR a channel has more than"));
  EXPECT_THAT(ask(client, request("PSUBSCRIBE", name)), HasSubstr("-ERR a pattern has more than 1024 bytes"));
  EXPECT_THAT(ask(client, request("SUBSCRIBE", name)), EndsWith(":2\r\n")) << "the others have subscribed to nothing";
}

TEST_F(PubSubTest, users_hear_only_channels_that_they_may) {
  users.set("default", access::edit_rules({}, {"on", "nopass", "+@all", "~*", "&news:*"}).value());
  const Wire client = network.dial();
  const std::string denied = "-NOPERM this user has no permissions to access one of the channels used as arguments\r\n";
  EXPECT_EQ(ask(client, "SUBSCRIBE news:1 other\r\nPSUBSCRIBE news:1*\r\nPUBLISH other x\r\n"),
            denied + denied + denied);
  EXPECT_EQ(ask(client, "PSUBSCRIBE news:*\r\n"), "*3\r\n$10\r\npsubscribe\r\n$6\r\nnews:*\r\n:1\r\n");
  users.set("default", access::edit_rules({}, {"on", "nopass", "+@all", "~*", "&other"}).value());
  EXPECT_EQ(ask(network.dial(), "PUBLISH other x\r\n"), ":0\r\n");
  EXPECT_FALSE(client->closed());
  EXPECT_TRUE(door->receive(0, write_fields(Message{.channel = "news:1", .payload = "x"})).ok());
  loop.settle();
  EXPECT_EQ(client->take(), "") << "the right was taken away";
  EXPECT_TRUE(client->closed());
}

TEST_F(PubSubTest, any_relayed_words_are_answered_once) {
  const std::string long_name(kChannelBytesMax + 1, 'x');
  const std::vector<std::string_view> commands = {"subscribe",    "psubscribe", "ssubscribe", "unsubscribe",
                                                  "punsubscribe", "publish",    "spublish",   "sunsubscribe",
                                                  "select",       "config",     "flushall",   "nonsense"};
  const std::vector<std::string_view> arguments = {"a",      "*", "[", "", "3", "-1", "get", "set", kEventsSetting,
                                                   long_name};
  const std::unique_ptr<RelayHost> host = door->make_relay_host(loop);
  access::Principal user(loop, nullptr, "p", "wire");
  Rng rng(1);
  std::vector<int> answers(5'000);
  for (size_t i = 0; i < answers.size(); ++i) {
    RelayRequest request{.subscriber = rng.below(3), .words = {}};
    for (size_t count = rng.below(5); request.words.size() < count;) {
      const auto& choices = request.words.empty() ? commands : arguments;
      request.words.push_back(choices[rng.below(choices.size())]);
    }
    host->serve(user, request, [&answers, i](const Result<std::string_view>&) { ++answers[i]; });
    if (rng.chance(0.5)) loop.settle();
  }
  loop.settle();
  EXPECT_LE(std::ranges::count(answers, 0), 3) << "each subscriber may wait for messages";
  EXPECT_EQ(std::ranges::max(answers), 1);
}

// Any client of the wire protocol can send these requests, so the check at a gateway does not suffice.
TEST_F(PubSubTest, a_node_judges_what_a_gateway_relays) {
  users.set("default", access::edit_rules({}, {"on", "nopass", "+@pubsub", "&news"}).value());
  access::Principal user(loop, &access, "h:1", "wire");
  const std::unique_ptr<RelayHost> host = door->make_relay_host(loop);
  const auto is_served = [&](std::vector<std::string_view> words) {
    bool is_ok = false;
    host->serve(user, {.subscriber = 1, .words = std::move(words)},
                [&](const Result<std::string_view>& answer) { is_ok = answer.ok(); });
    loop.settle();
    return is_ok;
  };
  EXPECT_FALSE(is_served({"subscribe", "other"}));
  EXPECT_FALSE(is_served({"psubscribe", "*"}));
  EXPECT_FALSE(is_served({"publish", "other", "x"}));
  EXPECT_FALSE(is_served({"select", "1"}));
  EXPECT_TRUE(broadcasts.empty());
  EXPECT_TRUE(admin.changes.empty());
  EXPECT_TRUE(is_served({"subscribe", "news"}));
  EXPECT_TRUE(is_served({"publish", "news", "x"}));
}

TEST_F(PubSubTest, events_of_keys_are_read_only_while_somebody_listens) {
  const Wire client = network.dial();
  EXPECT_THAT(ask(client, "PSUBSCRIBE *\r\n"), EndsWith(":1\r\n"));
  EXPECT_EQ(feeds.opened, 0);
  door->set_event_classes(parse_event_classes("KEA").value());
  loop.settle();
  EXPECT_EQ(feeds.opened, 1);
  ask(client, "PUNSUBSCRIBE\r\n");
  EXPECT_EQ(feeds.next, nullptr) << "the feed was closed";
  EXPECT_EQ(ask(client, "SUBSCRIBE __keyspace@0__:n\r\nPING\r\n"), "") << "the place in the feed is not known yet";
  feeds.give({});
  loop.settle();
  EXPECT_EQ(client->take(), "*3\r\n$9\r\nsubscribe\r\n$16\r\n__keyspace@0__:n\r\n:1\r\n*2\r\n$4\r\npong\r\n$0\r\n\r\n");
  const std::string key = api::encoded_key({}, "n");
  const std::string other = api::encoded_key({}, "other");
  feeds.give({change(key, api::ChangeCause::kIncrement), change(other, api::ChangeCause::kPut)});
  loop.settle();
  EXPECT_EQ(client->take(), "*3\r\n$7\r\nmessage\r\n$16\r\n__keyspace@0__:n\r\n$6\r\nincrby\r\n");
  const Wire unconcerned = network.dial();
  ask(unconcerned, "SUBSCRIBE news\r\n");
  feeds.give({}, true);
  loop.settle();
  EXPECT_TRUE(client->closed()) << "events are lost";
  EXPECT_FALSE(unconcerned->closed());
}

TEST_F(PubSubTest, a_feed_that_cannot_be_read_fails_the_subscription) {
  door->set_event_classes(parse_event_classes("Kg").value());
  const Wire client = network.dial();
  EXPECT_EQ(ask(client, "SUBSCRIBE __keyspace@0__:n news\r\nPING\r\n"), "");
  loop.advance(Millis(7'000));
  loop.settle();
  EXPECT_THAT(client->take(), EndsWith("try again\r\n+PONG\r\n"));
}

TEST(PubSub, subscribers_on_all_loops_get_each_message_once) {
  struct Listener final : Subscriber {
    void receive(Handout& handout, const std::string*) override { got.push_back(handout.message.payload); }
    void disconnect() override { is_disconnected = true; }
    std::vector<std::string> got;
    bool is_disconnected = false;
  };
  env::testing::FakeLoop first;
  env::testing::FakeLoop second;
  PubSub pubsub({&first, &second});
  Listener near;
  Listener far;
  pubsub.add(0, near, SubscriptionKind::kChannel, "a");
  pubsub.add(1, far, SubscriptionKind::kPattern, "a*");
  pubsub.add(1, far, SubscriptionKind::kChannel, "__keyevent@3__:del");
  EXPECT_TRUE(pubsub.has_listeners(3, EventChannel::kKeyevent));
  EXPECT_FALSE(pubsub.has_listeners(3, EventChannel::kKeyspace));
  const auto message = [](std::string text) {
    return std::make_shared<const Message>(Message{.channel = "a", .payload = std::move(text)});
  };
  EXPECT_EQ(pubsub.publish(0, message("1")), 2U);
  EXPECT_EQ(pubsub.publish(0, message("2")), 2U);
  EXPECT_THAT(near.got, ElementsAre("1", "2"));
  EXPECT_THAT(far.got, ElementsAre());
  second.settle();
  EXPECT_THAT(far.got, ElementsAre("1", "2"));
  // A loop that stands still gets a bounded number of messages.
  for (int i = 0; i < 70; ++i) pubsub.publish(0, message(std::string(1_MiB, 'x')));
  EXPECT_GT(pubsub.stats().dropped, 0U);
  pubsub.disconnect_listeners(3);
  second.settle();
  EXPECT_TRUE(far.is_disconnected);
  EXPECT_FALSE(near.is_disconnected);
  pubsub.remove(0, near, SubscriptionKind::kChannel, "a");
  pubsub.remove(1, far, SubscriptionKind::kPattern, "a*");
  EXPECT_EQ(pubsub.publish(0, message("3")), 0U);
}

TEST(KeyEvents, letters_as_redis_shows_them) {
  const std::pair<std::string_view, std::string_view> shown[] = {
      {"KEA", "AKE"},    {"Kg$", "g$K"},          {"Elshzxetmn", "lshzxetnEm"},
      {"AKEmn", "AKEm"}, {"KEg$lshzxetd", "AKE"}, {"", ""}};
  for (const auto& [given, letters] : shown) EXPECT_EQ(event_letters(parse_event_classes(given).value()), letters);
  EXPECT_THAT(parse_event_classes("foo").status().message(), HasSubstr("Invalid event class character"));
}

TEST(KeyEvents, events_of_changes) {
  const auto names = [](const api::Change& change) {
    std::string text;
    for (const KeyEvent& event : events_of(change))
      text += event_letters(event.of_class) + ":" + std::string(event.name) + " ";
    return text;
  };
  using api::ChangeCause;
  using api::ChangeKind;
  EXPECT_EQ(names({.cause = ChangeCause::kPut}), "n:new $:set ");
  EXPECT_EQ(names({.cause = ChangeCause::kPut, .previous = Version(1), .deadline = WallMillis(5)}), "$:set g:expire ");
  EXPECT_EQ(names({.cause = ChangeCause::kSetExpiry, .previous = Version(1)}), "g:persist ");
  EXPECT_EQ(names({.kind = ChangeKind::kDelete, .cause = ChangeCause::kDelete}), "g:del ");
  EXPECT_EQ(names({.kind = ChangeKind::kExpire, .cause = ChangeCause::kExpiry}), "x:expired ");
  EXPECT_EQ(names({.kind = ChangeKind::kClear, .cause = ChangeCause::kDeleteRange}), "");
}

}  // namespace
}  // namespace flux::server::resp
