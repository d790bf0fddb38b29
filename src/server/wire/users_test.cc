// Goal: each request of a wire client is judged by the login that it names, and clients without logins work as before.
#include <gtest/gtest.h>

#include "api/dropped_keyspace.h"
#include "api/read_codec.h"
#include "api/request_codec.h"
#include "base/testing/expect_probe.h"
#include "env/testing/fake_net.h"
#include "net/peer_link.h"
#include "net/testing/frames.h"
#include "net/wire.h"
#include "server/access/edit.h"
#include "server/script_call.h"
#include "server/testing/fake_keys.h"
#include "server/testing/fake_users.h"
#include "server/wire/door.h"

namespace flux::server::wire {
namespace {

using net::WireMessage;

class OneMap final : public api::ClusterMap {
 public:
  ConfigNum config_num() const override { return ConfigNum(5); }
  std::string encoded_config() const override { return "the map"; }
  NodeId leader_of(GroupId) const override { return kNobody; }
};

class WireUsersTest : public ::testing::Test {
 protected:
  void SetUp() override {
    set("alice", {"on", ">secret", "~app:*", "+get", "+set"});
    set("root", {"on", ">secret", "~*", "+@all"});
    door =
        Door::open(
            network, {{.loop = &loop, .kv = &keys, .admin = &admin, .access = &access, .catalog = &keys}}, map,
            {.listen = {"h", 1},
             .self = {.cluster = net::ClusterId(7), .node = NodeId(1), .name = "n", .peer_address = {}, .starts = {}},
             .scripts = {.load = [](env::Loop&, std::string_view, api::AdminDone done) { done({}); },
                         .flush = [](env::Loop&, api::AdminDone done) { done({}); },
                         .change_libraries = [](env::Loop&, const api::LibraryChange&,
                                                api::CallDone done) { done(std::string()); }}})
            .value();
    wire = network.dial();
    wire->give(
        net::testing::framed(net::kHelloType, 0, net::encode_hello({.name = "c", .peer_address = {}, .starts = {}})));
    loop.settle();
    wire->take();
  }
  void set(const std::string& name, const std::vector<std::string>& words) {
    users.set(name, access::edit_rules({}, words).value());
  }
  // Returns the body of the answer.
  std::string ask(WireMessage type, std::string_view body) {
    wire->give(net::testing::framed(static_cast<uint8_t>(type), ++id, body));
    loop.settle();
    const std::string taken = wire->take();
    const std::vector<net::FrameMessage> messages = net::testing::messages_of(taken);
    EXPECT_EQ(messages.size(), 1U);
    return messages.empty() ? std::string() : std::string(net::decode_wire_answer(messages[0].body).value().body);
  }
  // The login that the request names; nullopt: none.
  ErrorCode put(std::string_view key, std::optional<uint64_t> login = {}) {
    std::string body;
    if (login) Encoder(body).varint(*login);
    const api::Command command = api::Put{.key = key, .value = "v"};
    EXPECT_TRUE(api::append_request(body, {.commands = {&command, 1}}).ok());
    api::WriteReply reply;
    EXPECT_TRUE(api::decode_results(ask(login ? WireMessage::kWriteAs : WireMessage::kWrite, body), reply).ok());
    return reply.status.code();
  }
  ErrorCode get(std::string_view key, uint64_t login) {
    std::string body;
    Encoder(body).varint(login);
    std::string read;
    EXPECT_TRUE(api::OwnedRead::encode({.what = api::GetRequest{.keys = {&key, 1}}}, read).ok());
    api::OwnedReadReply reply;
    EXPECT_TRUE(reply.decode(ask(WireMessage::kReadAs, body + read)).ok());
    return reply.view().status.code();
  }
  net::LoginAnswer log_in(std::string_view user, std::string_view secret) {
    const std::string answer =
        ask(WireMessage::kLogin, write_fields(net::LoginRequest{.user = user, .secret = secret}));
    return read_fields<net::LoginAnswer>(answer, "login").value();
  }

  env::testing::FakeLoop loop;
  env::testing::FakeNetwork network;
  testing::FakeKeys keys{loop};
  testing::FakeAdmin admin{loop};
  testing::FakeUsers users{admin};
  testing::TurnExecutor hashing;
  access::Access access{users, hashing};
  OneMap map;
  std::unique_ptr<Door> door;
  std::shared_ptr<env::testing::FakeWire> wire;
  uint64_t id = 0;
};

TEST_F(WireUsersTest, old_clients_work_where_the_default_user_needs_no_password) {
  EXPECT_EQ(put("a"), ErrorCode::kOk);
  EXPECT_EQ(ask(WireMessage::kMap, {}), "the map");
  set("default", {"on", ">p", "+@all"});
  EXPECT_EQ(put("a"), ErrorCode::kUnauthenticated);
  EXPECT_EQ(ask(WireMessage::kMap, {}), "");
}

TEST_F(WireUsersTest, the_count_of_copies_needs_the_right_to_wait) {
  const auto count = [&] {
    std::string body;
    EXPECT_TRUE(api::OwnedRead::encode({.what = api::CopiesRequest{.group = GroupId(1)}}, body).ok());
    api::OwnedReadReply reply;
    EXPECT_TRUE(reply.decode(ask(WireMessage::kRead, body)).ok());
    return reply.view().status.code();
  };
  set("default", {"on", ">p"});
  EXPECT_EQ(count(), ErrorCode::kUnauthenticated);
  log_in("alice", "secret");
  EXPECT_EQ(count(), ErrorCode::kPermissionDenied);
  set("alice", {"on", ">secret", "+wait"});
  EXPECT_EQ(count(), ErrorCode::kOk);
}

// A client tries again after that answer, and not after a refusal.
TEST_F(WireUsersTest, a_node_that_lacks_the_keyspace_says_so_to_a_user_of_one_database) {
  const auto read_in = [&](KeyspaceId keyspace) {
    const std::string_view key = "a";
    std::string body;
    EXPECT_TRUE(
        api::OwnedRead::encode({.what = api::GetRequest{.keys = {&key, 1}}, .keyspace = {.id = keyspace}}, body).ok());
    api::OwnedReadReply reply;
    EXPECT_TRUE(reply.decode(ask(WireMessage::kRead, body)).ok());
    return reply.view().status;
  };
  set("alice", {"on", ">secret", "~*", "+@all", "db=1"});
  log_in("alice", "secret");
  for (const KeyspaceId keyspace : {KeyspaceId(3), KeyspaceId(9)}) {
    admin.groups = {};
    EXPECT_TRUE(api::is_dropped_keyspace(read_in(keyspace)));
    admin.groups = {GroupId(1)};
    EXPECT_EQ(read_in(keyspace).code(), ErrorCode::kPermissionDenied);
  }
}

TEST_F(WireUsersTest, a_gateway_names_the_login_of_each_request) {
  set("default", {"on", ">p"});
  EXPECT_EQ(log_in("alice", "wrong").code, static_cast<uint8_t>(ErrorCode::kUnauthenticated));
  const net::LoginAnswer alice = log_in("alice", "secret");
  EXPECT_EQ(alice.rules, "on ~app:* resetchannels -@all +get +set");
  const net::LoginAnswer root = log_in("root", "secret");
  EXPECT_EQ(put("other", alice.number), ErrorCode::kPermissionDenied);
  EXPECT_EQ(put("app:1", alice.number), ErrorCode::kOk);
  EXPECT_EQ(get("app:1", alice.number), ErrorCode::kOk);
  EXPECT_EQ(get("other", alice.number), ErrorCode::kPermissionDenied);
  EXPECT_EQ(put("other", root.number), ErrorCode::kOk);
  EXPECT_EQ(put("other", 0), ErrorCode::kUnauthenticated);
  EXPECT_EQ(put("other", 99), ErrorCode::kUnauthenticated);
  EXPECT_EQ(put("other"), ErrorCode::kOk) << "the newest login";
  set("alice", {"off"});
  EXPECT_EQ(put("app:1", alice.number), ErrorCode::kUnauthenticated);
}

TEST_F(WireUsersTest, a_gateway_keeps_its_own_login_and_learns_of_forgotten_ones) {
  const auto code_of = [&](uint64_t login) {
    std::string body;
    Encoder(body).varint(login);
    return static_cast<ErrorCode>(read_fields<net::LoginAnswer>(ask(WireMessage::kRules, body), "rules").value().code);
  };
  set("default", {"on", ">p"});
  const uint64_t own = log_in("root", "secret").number;
  const uint64_t oldest = log_in("alice", "secret").number;
  EXPECT_EQ(code_of(oldest), ErrorCode::kOk);
  for (int i = 0; i < 1'024; ++i) log_in("alice", "secret");
  EXPECT_EQ(code_of(oldest), ErrorCode::kUnauthenticated);
  EXPECT_EQ(code_of(own), ErrorCode::kOk);
  set("alice", {"off"});
  EXPECT_EQ(ask(WireMessage::kMap, {}), "the map");
}

TEST_F(WireUsersTest, the_name_of_a_keyspace_in_the_context_is_not_believed) {
  set("eve", {"on", ">secret", "~*", "+set", "+select|default"});
  EXPECT_EQ(log_in("eve", "secret").code, 0);
  std::string body;
  Encoder(body).bytes(write_fields(net::WireContext{.keyspace = "default"}));
  Encoder(body).u8(static_cast<uint8_t>(WireMessage::kWrite));
  const api::Command command = api::Put{.key = "a", .value = "v"};
  ASSERT_TRUE(api::append_request(body, {.commands = {&command, 1}, .keyspace = {.id = KeyspaceId(9)}}).ok());
  api::WriteReply reply;
  ASSERT_TRUE(api::decode_results(ask(WireMessage::kWithContext, body), reply).ok());
  EXPECT_EQ(reply.status.code(), ErrorCode::kPermissionDenied);
}

TEST_F(WireUsersTest, each_change_of_the_catalog_needs_its_own_right) {
  const api::Command changes[] = {api::Put{.key = {}, .value = "return 1"}, api::DeleteAll{},
                                  api::Increment{.key = "fluxkv:rate:7", .delta = 1}};
  const std::vector<std::string> rules[] = {{"on", ">secret", "+script|load"},
                                            {"on", ">secret", "+script|flush"},
                                            {"on", ">secret", "~fluxkv:rate:*", "+incrby", "+expire"}};
  for (size_t granted = 0; granted < std::size(rules); ++granted) {
    set("eve", rules[granted]);
    const uint64_t login = log_in("eve", "secret").number;
    for (size_t asked = 0; asked < std::size(changes); ++asked) {
      std::string body;
      Encoder(body).varint(login);
      ASSERT_TRUE(api::append_request(body, {.commands = {&changes[asked], 1}}).ok());
      api::WriteReply reply;
      ASSERT_TRUE(api::decode_results(ask(WireMessage::kCatalogAs, body), reply).ok());
      EXPECT_EQ(reply.status.code(), asked == granted ? ErrorCode::kOk : ErrorCode::kPermissionDenied)
          << "right " << granted << ", change " << asked;
    }
  }
}

TEST_F(WireUsersTest, each_change_of_libraries_needs_its_own_right) {
  const std::string rights[] = {"load", "load", "delete", "flush", "restore", "restore", "restore"};  // by kind
  for (const std::string granted : {"load", "delete", "flush", "restore", "list"}) {
    set("eve", {"on", ">secret", "+script", "+function|" + granted});
    const uint64_t login = log_in("eve", "secret").number;
    for (uint8_t kind = 0; kind <= std::size(rights) + 1; ++kind) {
      const std::string change = write_fields(api::LibraryChange{static_cast<api::LibraryChange::Kind>(kind), "a"});
      const api::Command command = api::Put{.key = api::kLibrariesKey, .value = change};
      std::string body;
      Encoder(body).varint(login);
      ASSERT_TRUE(api::append_request(body, {.commands = {&command, 1}}).ok());
      api::WriteReply reply;
      ASSERT_TRUE(api::decode_results(ask(WireMessage::kCatalogAs, body), reply).ok());
      const ErrorCode expected = kind == 0 || kind > std::size(rights) ? ErrorCode::kInvalidArgument
                                 : rights[kind - 1] == granted         ? ErrorCode::kOk
                                                                       : ErrorCode::kPermissionDenied;
      EXPECT_EQ(reply.status.code(), expected) << granted << ", kind " << int{kind};
    }
  }
}

TEST_F(WireUsersTest, scripts_and_functions_have_rights_of_their_own) {
  const auto call = [&](bool is_function, bool is_read_only) {
    const std::string bytes = write_fields(
        ScriptRequest{.sha = "s",
                      .text = "t",
                      .call = {.is_read_only = is_read_only, .is_function = is_function, .function = {"f"}}});
    const api::Command command = api::Script{.key = "", .user = "eve", .bytes = bytes};
    std::string body;
    EXPECT_TRUE(api::append_request(body, {.commands = {&command, 1}}).ok());
    api::WriteReply reply;
    EXPECT_TRUE(api::decode_results(ask(WireMessage::kWrite, body), reply).ok());
    return reply.status.code() != ErrorCode::kPermissionDenied;
  };
  uint64_t login = 0;
  const auto read = [&](api::KeyspaceRef keyspace) {
    std::string body, request;
    Encoder(body).varint(login);
    const api::GetRequest get{.keys = {&api::kLibrariesKey, 1}};
    EXPECT_TRUE(api::OwnedRead::encode({.what = get, .keyspace = keyspace}, request).ok());
    api::OwnedReadReply reply;
    EXPECT_TRUE(reply.decode(ask(WireMessage::kScriptsAs, body + request)).ok());
    return reply.view().status.ok();
  };
  for (const std::string granted : {"evalsha", "fcall", "fcall_ro", "function|list", "get"}) {
    SCOPED_TRACE(granted);
    set("eve", {"on", ">secret", "~*", "+" + granted});
    login = log_in("eve", "secret").number;
    EXPECT_EQ(call(false, false), granted == "evalsha");
    EXPECT_EQ(call(true, false), granted == "fcall");
    EXPECT_EQ(call(true, true), granted == "fcall_ro");
    EXPECT_EQ(read({}), granted == "evalsha");
    EXPECT_EQ(read(api::kLibrariesKeyspace), granted.starts_with('f'));
    EXPECT_FALSE(read({.id = KeyspaceId(2)}));
  }
}

TEST_F(WireUsersTest, a_scan_goes_on_at_a_place_that_names_no_other_key) {
  set("eve", {"on", ">secret", "~app:*", "+scan"});
  EXPECT_EQ(log_in("eve", "secret").code, 0);
  for (int i = 0; i < 30; ++i) keys.keys.insert(api::encoded_key({}, "hidden:" + std::to_string(i)));
  keys.keys.insert(api::encoded_key({}, "app:1"));
  std::vector<std::string> listed;
  std::string start;
  for (size_t page = 0; page == 0 || !start.empty(); ++page) {
    ASSERT_LE(page, keys.keys.size());
    std::string read;
    const api::ScanRequest scan{.start = start, .keys_max = 3, .values = false};
    ASSERT_TRUE(api::OwnedRead::encode({.what = scan}, read).ok());
    api::OwnedReadReply reply;
    ASSERT_TRUE(reply.decode(ask(WireMessage::kRead, read)).ok());
    ASSERT_TRUE(reply.view().status.ok()) << reply.view().status.to_string();
    for (const api::Item& item : reply.view().items) listed.emplace_back(item.key);
    start = reply.view().scan_resume;
    EXPECT_EQ(start.find("hidden"), std::string::npos);
  }
  EXPECT_EQ(listed, std::vector<std::string>{"app:1"});
}

TEST(Subnet, contains_the_addresses_with_its_first_bits) {
  const access::Subnet subnet = access::Subnet::parse("10.1.128.0/17").value();
  EXPECT_TRUE(subnet.contains("10.1.255.3:80"));
  EXPECT_TRUE(subnet.contains("[::ffff:10.1.128.1]:80"));
  EXPECT_FALSE(subnet.contains("10.1.127.3:80"));
  EXPECT_FALSE(subnet.contains("host:80"));
  EXPECT_FALSE(access::Subnet::parse("::1").value().contains("[::]:80"));
  for (const char* text : {"", "host", "10.0.0.0/33", "10.0.0.0/", "::/-1"}) {
    EXPECT_FALSE(access::Subnet::parse(text).ok()) << text;
  }
}

TEST_F(WireUsersTest, a_watcher_needs_the_right_for_his_prefix_and_begins_the_feed) {
  set("eve", {"on", ">secret", "~app:*", "+flux.watch"});
  EXPECT_EQ(log_in("eve", "secret").code, 0);
  const auto read_feed = [&](std::string_view prefix, bool ranges) {
    std::string read;
    const api::FeedRequest feed{.group = GroupId(1), .ranges = ranges, .prefix = prefix};
    EXPECT_TRUE(api::OwnedRead::encode({.what = feed}, read).ok());
    api::OwnedReadReply reply;
    EXPECT_TRUE(reply.decode(ask(WireMessage::kRead, read)).ok());
    return reply.view().status.code();
  };
  admin.feeds = false;
  admin.view.keyspaces = {{.id = api::kDefaultKeyspaceId, .name = "default"}};
  EXPECT_EQ(read_feed({}, true), ErrorCode::kPermissionDenied);
  EXPECT_EQ(read_feed("other:", true), ErrorCode::kPermissionDenied);
  EXPECT_TRUE(admin.changes.empty());
  EXPECT_EQ(read_feed("app:", false), ErrorCode::kOk);
  EXPECT_TRUE(admin.changes.empty()) << "the feed may have been ended while it was watched";
  EXPECT_EQ(read_feed("app:1", true), ErrorCode::kOk);
  ASSERT_EQ(admin.changes.size(), 1U);
  EXPECT_EQ(std::get<api::SetFeed>(admin.changes[0].request).keyspace, "default");
}

TEST_F(WireUsersTest, who_does_not_log_in_may_not_stay) {
  const auto ping = [&] {
    wire->give(net::testing::framed(net::kPingType, 0, {}));
    loop.settle();
    wire->take();
  };
  set("default", {"on", ">p"});
  ping();
  loop.advance(Millis(10'000));
  const net::LoginAnswer alice = log_in("alice", "secret");
  EXPECT_EQ(alice.code, 0);
  ping();
  EXPECT_FALSE(wire->closed());
  set("alice", {"off"});
  ping();
  EXPECT_TRUE(wire->closed());
}

TEST_F(WireUsersTest, a_node_that_joins_takes_no_connection) {
  for (const bool joins : {true, false}) {
    users.joins = joins;
    wire = network.dial();
    wire->give(
        net::testing::framed(net::kHelloType, 0, net::encode_hello({.name = "c", .peer_address = {}, .starts = {}})));
    loop.settle();
    EXPECT_EQ(wire->take().find("does not know the users yet") != std::string::npos, joins);
  }
}

TEST_F(WireUsersTest, a_keyspace_that_the_node_does_not_know_yet_is_worth_another_try) {
  const flux::testing::ExpectProbe reached("a transaction names a keyspace that its node lacks");
  const api::KeyspaceRef orders{.id = KeyspaceId(9)};
  const api::Command commands[] = {api::UseKeyspace{.name = "orders", .keyspace = orders},
                                   api::Put{.key = "a", .value = "v"}};
  std::string body;
  ASSERT_TRUE(api::append_request(body, {.commands = commands}).ok());
  api::WriteReply reply;
  ASSERT_TRUE(api::decode_results(ask(WireMessage::kWrite, body), reply).ok());
  EXPECT_EQ(reply.status.code(), ErrorCode::kUnavailable);
}

}  // namespace
}  // namespace flux::server::wire
