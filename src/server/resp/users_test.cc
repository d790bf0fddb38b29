// Goal: a client may do what its user may, strangers may do little, and a pipeline behind a login waits for it.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/testing/expect_probe.h"
#include "env/testing/fake_net.h"
#include "server/access/edit.h"
#include "server/resp/door.h"
#include "server/resp/scripts/script_engine.h"
#include "server/script_call.h"
#include "server/testing/fake_keys.h"
#include "server/testing/fake_users.h"

namespace flux::server::resp {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;
using ::testing::StartsWith;

constexpr std::string_view kNoAuth = "-NOAUTH Authentication required.\r\n";

class UsersTest : public ::testing::Test {
 protected:
  void SetUp() override {
    set("alice", {"on", ">secret", "~app:*", "+@read", "+set", "+@keyspace", "-@dangerous", "+keys", "+acl|whoami"});
    door = Door::open(network, {{.loop = &loop, .kv = &kv, .admin = &admin, .access = &access}}, {}).value();
    client = network.dial();
  }
  void set(const std::string& name, const std::vector<std::string>& words) {
    users.set(name, access::edit_rules({}, words).value());
  }
  std::string ask(const std::string& requests) {
    client->give(requests);
    loop.settle();
    return client->take();
  }

  env::testing::FakeLoop loop;
  env::testing::FakeNetwork network;
  testing::FakeKeys kv{loop};
  testing::FakeAdmin admin{loop};
  testing::FakeUsers users{admin};
  testing::TurnExecutor hashing;
  access::Access access{users, hashing};
  std::unique_ptr<Door> door;
  std::shared_ptr<env::testing::FakeWire> client;
};

TEST_F(UsersTest, a_pipeline_waits_for_the_login_before_it) {
  EXPECT_EQ(ask("AUTH alice secret\r\nACL WHOAMI\r\nFLUSHALL\r\nAUTH alice bad\r\nACL WHOAMI\r\n"),
            "+OK\r\n$5\r\nalice\r\n-NOPERM this user has no permissions to run the 'flushall' command\r\n"
            "-WRONGPASS invalid username-password pair or user is disabled.\r\n$5\r\nalice\r\n");
  EXPECT_THAT(ask("HELLO 3 AUTH default x SETNAME me\r\nCLIENT LIST\r\n"), StartsWith("%7\r\n$6\r\nserver\r\n"));
  EXPECT_THAT(ask("HELLO 3 AUTH alice secret\r\nRESET\r\nCLIENT INFO\r\n"), HasSubstr("user=default"));
}

TEST_F(UsersTest, a_node_that_joins_asks_for_patience_and_not_for_a_login) {
  users.set("default", std::string(api::kClosedRules));
  users.joins = true;
  for (const char* request : {"PING\r\n", "HELLO 3\r\n"}) EXPECT_THAT(ask(request), StartsWith("-LOADING "));
  EXPECT_THAT(ask("AUTH bob secret\r\n"), HasSubstr("does not know the users yet"));
  users.joins = false;
  EXPECT_EQ(ask("PING\r\n"), kNoAuth);
  users.set("default", std::string(api::kOpenRules));
  EXPECT_EQ(ask("PING\r\n"), "+PONG\r\n");
}

TEST_F(UsersTest, keys_are_judged_by_what_happens_to_them) {
  const std::string denied = "-NOPERM this user has no permissions to access one of the keys used as arguments\r\n";
  ask("AUTH alice secret\r\n");
  EXPECT_EQ(ask("SET app:1 x\r\nSET other x\r\nMGET app:1 other\r\n"), "+OK\r\n" + denied + denied);
  set("alice", {"on", ">secret", "%W~app:*", "+set"});
  // The rules were made anew, but the user is the same.
  EXPECT_EQ(ask("SET app:1 x\r\nSET app:1 x GET\r\n"), "+OK\r\n" + denied);
  set("alice", {"off"});
  EXPECT_EQ(ask("SET app:1 x\r\n"), kNoAuth);
}

TEST_F(UsersTest, lists_show_only_keys_that_the_user_may_read) {
  for (const char* key : {"app:1", "app:2", "other"}) kv.keys.insert(api::encoded_key({}, key));
  ask("AUTH alice secret\r\n");
  for (const char* request : {"KEYS *\r\n", "SCAN 0 COUNT 100\r\n"}) {
    const std::string keys = ask(request);
    EXPECT_THAT(keys, HasSubstr("app:1"));
    EXPECT_THAT(keys, HasSubstr("app:2"));
    EXPECT_THAT(keys, Not(HasSubstr("other")));
  }
}

TEST_F(UsersTest, strangers_may_only_log_in_and_leave) {
  set("default", {"on", ">p", "+@all"});
  EXPECT_EQ(ask("PING\r\nGET a\r\nFLUSHALL\r\nNOSUCH\r\n"),
            std::string(kNoAuth) + std::string(kNoAuth) + std::string(kNoAuth) +
                "-ERR unknown command 'NOSUCH', with args beginning with: \r\n");
  EXPECT_THAT(ask("HELLO 3\r\n"), StartsWith("-NOAUTH HELLO must be called with the client already authenticated"));
  EXPECT_EQ(ask("AUTH p\r\nPING\r\n"), "+OK\r\n+PONG\r\n");

  for (const auto& [request, error] :
       {std::pair("*11\r\n", "-ERR Protocol error: unauthenticated multibulk length\r\n"),
        {"*2\r\n$4\r\nAUTH\r\n$16385\r\n", "-ERR Protocol error: unauthenticated bulk length\r\n"}}) {
    client = network.dial();
    EXPECT_EQ(ask(request), error);
    EXPECT_TRUE(client->closed());
  }
  client = network.dial();
  EXPECT_EQ(ask("QUIT\r\n"), "+OK\r\n");
  EXPECT_TRUE(client->closed());
}

TEST_F(UsersTest, a_stranger_must_log_in_within_ten_seconds) {
  set("default", {"on", ">p"});
  const auto silent = network.dial();
  client = network.dial();
  EXPECT_EQ(ask("AUTH p\r\n"), "+OK\r\n");
  loop.advance(Millis(10'000));
  loop.settle();
  EXPECT_TRUE(silent->closed());
  EXPECT_FALSE(client->closed());
}

TEST_F(UsersTest, acl_changes_and_shows_users) {
  EXPECT_EQ(ask("ACL SETUSER bob on nopass ~b* +get as:alice (%R~x +mget)\r\nACL USERS\r\n"),
            "+OK\r\n*3\r\n$5\r\nalice\r\n$3\r\nbob\r\n$7\r\ndefault\r\n");
  EXPECT_EQ(ask("ACL GETUSER bob\r\n"),
            "*12\r\n$5\r\nflags\r\n*3\r\n$2\r\non\r\n$6\r\nnopass\r\n$8\r\nas:alice\r\n$9\r\npasswords\r\n*0\r\n"
            "$8\r\ncommands\r\n$10\r\n-@all +get\r\n$4\r\nkeys\r\n$3\r\n~b*\r\n$8\r\nchannels\r\n$0\r\n\r\n"
            "$9\r\nselectors\r\n*1\r\n*6\r\n$8\r\ncommands\r\n$11\r\n-@all +mget\r\n$4\r\nkeys\r\n$4\r\n%R~x\r\n"
            "$8\r\nchannels\r\n$0\r\n\r\n");
  EXPECT_EQ(ask("ACL DRYRUN bob GET app:1\r\nACL DRYRUN bob GET c\r\nACL DELUSER bob nobody\r\nACL GETUSER bob\r\n"),
            "+OK\r\n$50\r\nThis user has no permissions to access the 'c' key\r\n:1\r\n$-1\r\n");
}

// These are the users of a node that has not heard from the controller yet.
struct NoUsersYet final : api::UserSource {
  bool joins = true;
  uint64_t version() const override { return 0; }
  bool is_joining() const override { return joins; }
  std::shared_ptr<const api::Users> users() const override {
    api::Users closed;
    closed.records[std::string(api::kDefaultUser)].rules = joins ? api::kClosedRules : api::kOpenRules;
    return std::make_shared<const api::Users>(std::move(closed));
  }
};

struct NoKeys final : api::ScriptStore {
  api::WriteReply run(std::span<const api::Command>) override { return {.results = {{}}}; }
  Status for_each_key(std::string_view, absl::FunctionRef<bool(std::string_view)>) override { return {}; }
  void abort(std::string_view) override {}
  api::KeyspaceRef keyspace() const override { return {}; }
  std::optional<api::KeyspaceRef> find_keyspace(std::string_view) override { return std::nullopt; }
  WallMillis wall_now() const override { return WallMillis(1); }
  bool is_out_of_memory() const override { return false; }
  bool must_stop() override { return false; }
};

TEST_F(UsersTest, a_leader_that_knows_no_users_yet_lets_a_script_come_again) {
  const flux::testing::ExpectProbe reached("a script meets a leader that knows no users");
  NoUsersYet nobody;
  access::Access closed(nobody, hashing);
  const std::string bytes = write_fields(ScriptRequest{.sha = "", .text = "return redis.pcall('set', 'k', 'v')"});
  NoKeys store;
  api::CommandResult result;
  const Status status = make_script_engine(&closed)->run({.user = api::kDefaultUser, .bytes = bytes}, store, result);
  EXPECT_EQ(status.code(), ErrorCode::kUnavailable);
  NoUsersYet unsaved;
  unsaved.joins = false;
  access::Access open(unsaved, hashing);
  EXPECT_EQ(make_script_engine(&open)->run({.user = "ann", .bytes = bytes}, store, result).code(),
            ErrorCode::kUnavailable);
}

}  // namespace
}  // namespace flux::server::resp
