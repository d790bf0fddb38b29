// Goal: who knows the secret gets in, everybody else learns nothing and waits, and what was taken away is gone at once.
#include "server/access/access.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "env/testing/fake_net.h"
#include "server/access/edit.h"
#include "server/access/judge.h"
#include "server/access/principal.h"
#include "server/access/secret.h"
#include "server/script_call.h"
#include "server/testing/fake_users.h"

namespace flux::server::access {
namespace {

using ::testing::HasSubstr;

std::string rules(const std::vector<std::string>& words) { return edit_rules({}, words).value(); }

class AccessTest : public ::testing::Test {
 protected:
  // Returns the status of a login, or nullopt if it waits.
  std::optional<Status> log_in(const std::string& user, const std::string& secret,
                               const std::string& address = "10.0.0.1:5") {
    auto answer = std::make_shared<std::optional<Status>>();
    access.log_in(loop, {.user = user, .secret = secret}, {.user = "default", .address = address, .details = {}},
                  "AUTH", [answer](const Result<AccountPtr>& account) { *answer = account.status(); });
    loop.settle();
    return *answer;
  }
  Status change(const std::string& name, std::vector<std::string> modifiers) {
    const auto answer = std::make_shared<Status>(ErrorCode::kTimeout, "no answer");
    access.change_user(loop, admin, {.user = "default", .address = {}, .details = {}}, name, std::move(modifiers),
                       [answer](const Status& status) { *answer = status; });
    loop.settle();
    return *answer;
  }

  env::testing::FakeLoop loop;
  testing::FakeAdmin admin{loop};
  testing::FakeUsers users{admin};
  testing::TurnExecutor hashing;
  Access access{users, hashing};
};

TEST(Secret, only_the_secret_fits_its_hash) {
  const std::string first = hash_password("a", {});
  const std::vector<std::string> hashes = {first, hash_password("b", {&first, 1}), sha256_hex("token")};
  EXPECT_TRUE(acl::is_password_hash(first)) << first;
  EXPECT_EQ(hashes[1].substr(0, 43), first.substr(0, 43)) << "one computation checks both";
  EXPECT_TRUE(is_known_password("a", hashes));
  EXPECT_TRUE(is_known_password("b", hashes));
  EXPECT_FALSE(is_known_password("token", hashes));
  EXPECT_TRUE(is_known_token("token", hashes));
  EXPECT_FALSE(is_known_token("a", hashes));
  EXPECT_EQ(find_hash("b", hashes), hashes[1]);
  EXPECT_EQ(find_hash("c", hashes), "");
  EXPECT_NE(hash_password("a", {}), first);
  // RFC 7914, section 12, has no vector with this cost, so Python's hashlib made this one.
  const std::string known = "scrypt:10:" + std::string(32, '0') + ":";
  EXPECT_EQ(hash_password("password", std::vector<std::string>{known + std::string(64, '0')}),
            known + "c7b424f355d5e91eec17c4e84a020b53bb01d8b99f8be76baeee07046ce2b063");
}

TEST(Authorization, is_basic_or_a_token) {
  const Credentials basic = parse_authorization("Basic YWxpY2U6cGFzczp3b3Jk").value();
  EXPECT_EQ(basic.user, "alice");
  EXPECT_EQ(basic.secret, "pass:word");
  const Credentials token = parse_authorization("bearer  abc").value();
  EXPECT_EQ(token.user, "");
  EXPECT_EQ(token.secret, "abc");
  for (const char* bad : {"", "Basic", "Basic !", "Basic YWxpY2U=", "Basic OnB3", "Bearer", "Digest x"}) {
    EXPECT_EQ(parse_authorization(bad).status().code(), ErrorCode::kInvalidArgument) << bad;
  }
}

TEST_F(AccessTest, users_log_in_with_passwords_and_tokens) {
  const std::string token = random_hex(64);
  users.set("alice", rules({"on", ">secret", ">other", "#" + sha256_hex(token)}));
  users.set("gone", rules({"off", ">secret"}));
  EXPECT_EQ(log_in("alice", "secret"), Status());
  EXPECT_EQ(log_in("alice", "other"), Status());
  const int hashed = hashing.submitted;
  EXPECT_EQ(log_in("alice", "secret"), Status()) << "known";
  EXPECT_EQ(log_in("alice", token), Status());
  EXPECT_EQ(log_in("", token), Status()) << "the token tells who it is";
  EXPECT_EQ(hashing.submitted, hashed);
  // A refusal tells nothing: not even by the number of computations.
  for (const auto& [user, secret] : {std::pair("alice", "wrong"), {"nobody", "secret"}, {"gone", "secret"}}) {
    const int before = hashing.submitted;
    const std::optional<Status> answer = log_in(user, secret, "10.0.0.2:1");
    EXPECT_EQ(answer->to_string(), "unauthenticated: invalid username-password pair or user is disabled.");
    EXPECT_EQ(hashing.submitted, before + 1) << user;
  }
  users.set("alice", rules({"on", ">new"}));
  EXPECT_EQ(log_in("alice", "secret")->code(), ErrorCode::kUnauthenticated) << "users have changed";
}

TEST_F(AccessTest, a_program_may_open_many_connections_at_once) {
  users.set("alice", rules({"on", ">secret"}));
  int answers = 0;
  for (int i = 0; i < 100; ++i) {
    access.log_in(loop, {.user = "alice", .secret = "secret"}, {.user = {}, .address = "10.0.0.1:5", .details = {}},
                  "AUTH", [&](const Result<AccountPtr>& account) { answers += account.ok() ? 1 : 0; });
  }
  loop.settle();
  EXPECT_EQ(answers, 100);
  EXPECT_EQ(hashing.submitted, 1);
}

TEST_F(AccessTest, a_change_of_other_rules_spoils_no_login) {
  users.set("alice", rules({"on", ">secret"}));
  std::optional<Status> answer;
  access.log_in(loop, {.user = "alice", .secret = "secret"}, {.user = {}, .address = "10.0.0.1:5", .details = {}},
                "AUTH", [&](const Result<AccountPtr>& account) { answer = account.status(); });
  users.set("alice", edit_rules(users.users()->records.at("alice").rules, {"+get"}).value());
  loop.settle();
  EXPECT_EQ(answer, Status());
}

TEST_F(AccessTest, long_credentials_cost_nothing) {
  EXPECT_EQ(log_in("alice", std::string(5000, 'x'))->code(), ErrorCode::kUnauthenticated);
  EXPECT_EQ(hashing.submitted, 0);
}

TEST_F(AccessTest, guessing_gets_slower_for_one_address_only) {
  users.set("alice", rules({"on", ">secret"}));
  EXPECT_EQ(log_in("alice", "secret", "10.0.0.1:9"), Status());
  for (int i = 0; i < LoginDelays::kFreeFailures; ++i) EXPECT_TRUE(log_in("alice", "x").has_value());
  auto waits = log_in("alice", "y");
  EXPECT_FALSE(waits.has_value());
  EXPECT_EQ(log_in("alice", "secret", "10.0.0.2:1"), Status());
  EXPECT_EQ(log_in("alice", "secret", "10.0.0.1:7"), Status()) << "known from here";
  // Many at once are refused, not kept.
  std::optional<Status> last;
  for (int i = 0; i < 100; ++i) last = log_in("alice", std::to_string(i));
  EXPECT_EQ(last->code(), ErrorCode::kOverloaded);
  EXPECT_EQ(log_in("alice", "99")->code(), ErrorCode::kOverloaded) << "each is answered, also the same once more";
  const int before = hashing.submitted;
  loop.advance(Millis(10'000));
  loop.settle();
  EXPECT_GT(hashing.submitted, before);
  loop.advance(LoginDelays::kMemory);
  EXPECT_TRUE(log_in("alice", "x").has_value()) << "forgotten";
}

TEST(LoginDelays, also_slow_down_those_for_whom_there_is_no_room) {
  LoginDelays delays;
  const MonoTime now(Micros(1));
  const auto client = [](size_t number) { return std::to_string(number) + ":1"; };
  for (size_t i = 0; i < LoginDelays::kAddressesMax; ++i) delays.failed(client(i), now);
  for (size_t i = 0; i < LoginDelays::kFreeFailures; ++i) {
    EXPECT_EQ(delays.take_turn("new:1", now), Micros());
    delays.failed(client(LoginDelays::kAddressesMax + i), now);
  }
  EXPECT_EQ(delays.take_turn("new:1", now), LoginDelays::kDelayMin);
  EXPECT_EQ(delays.take_turn(client(3), now), Micros());
}

TEST(LoginDelays, know_networks) {
  EXPECT_EQ(network_of("1.2.3.4:5"), network_of("1.2.3.4:6"));
  EXPECT_NE(network_of("1.2.3.4:5"), network_of("1.2.3.5:5"));
  EXPECT_EQ(network_of("[2001:db8::1]:5"), network_of("[2001:db8::ffff:2]:5"));
  EXPECT_NE(network_of("[2001:db8::1]:5"), network_of("[2001:db9::1]:5"));
  EXPECT_NE(network_of("[::ffff:1.2.3.4]:5"), network_of("[::ffff:1.2.3.5]:5"));
}

TEST_F(AccessTest, a_change_is_made_again_if_others_were_faster) {
  ASSERT_TRUE(change("alice", {"on", ">secret", "+get"}).ok());
  EXPECT_EQ(log_in("alice", "secret"), Status());
  EXPECT_THAT(change("alice", {"as:nobody"}).message(), HasSubstr("There is no such user"));
  EXPECT_THAT(change("alice", {"<wrong"}).message(), HasSubstr("'<wrong': The password you are trying to remove"));
  ASSERT_TRUE(change("alice", {"<secret", "+set"}).ok());
  EXPECT_EQ(users.users()->records.at("alice").rules, "on resetchannels -@all +get +set");
  // Another node changes a user before the proposal arrives.
  const auto honest = admin.on_user_change;
  bool is_first = true;
  admin.on_user_change = [&](const api::UserChange& proposal) {
    if (std::exchange(is_first, false)) users.set("alice", rules({"on", "+echo"}));
    return honest(proposal);
  };
  EXPECT_EQ(change("alice", {"+ping"}).code(), ErrorCode::kTimeout) << "a pause first";
  loop.advance(Millis(100));
  EXPECT_EQ(users.users()->records.at("alice").rules, "on resetchannels -@all +echo +ping");
}

TEST_F(AccessTest, open_connections_lose_what_was_taken_away) {
  users.set("alice", rules({"on", ">secret", "~*", "+get"}));
  Principal principal(loop, &access, "10.0.0.1:5", "http");
  const auto may_get = [&] {
    const std::string_view key = "k";
    return principal.check({.command = acl::find_command("get"), .keys = {&key, 1}}).code();
  };
  EXPECT_EQ(may_get(), ErrorCode::kOk) << "the default user";
  users.set("default", rules({"on", ">x"}));
  EXPECT_EQ(may_get(), ErrorCode::kUnauthenticated);
  const std::string header = "Basic YWxpY2U6c2VjcmV0";
  principal.log_in(header, [](const Status& status) { EXPECT_TRUE(status.ok()); });
  loop.settle();
  EXPECT_EQ(may_get(), ErrorCode::kOk);
  users.set("alice", rules({"on", ">secret", "+get"}));
  EXPECT_EQ(may_get(), ErrorCode::kPermissionDenied);
  EXPECT_EQ(access.refusals().front().object, "k");
  // A later user of the same name is somebody else.
  users.set("alice", "");
  users.set("alice", rules({"on", ">secret", "~*", "+get"}));
  EXPECT_EQ(may_get(), ErrorCode::kUnauthenticated);
  principal.log_in(header, [](const Status&) {});
  loop.settle();
  EXPECT_EQ(may_get(), ErrorCode::kOk);
  users.set("alice", rules({"on", ">new", "~*", "+get"}));
  principal.log_in(header, [](const Status& status) { EXPECT_EQ(status.code(), ErrorCode::kUnauthenticated); });
  loop.settle();
  EXPECT_EQ(may_get(), ErrorCode::kUnauthenticated);
}

TEST_F(AccessTest, a_certificate_says_who_a_client_is_until_he_logs_in) {
  users.set("default", rules({"on", ">x"}));
  users.set("alice", rules({"on", "~*", "+get"}));
  users.set("bob", rules({"on", ">secret", "~*", "+get"}));
  Principal principal(loop, &access, "10.0.0.1:5", "http");
  EXPECT_EQ(principal.account(), nullptr);
  principal.set_certified_name("nobody");
  EXPECT_EQ(principal.account(), nullptr);
  principal.set_certified_name("alice");
  ASSERT_NE(principal.account(), nullptr);
  EXPECT_EQ(principal.name(), "alice");
  EXPECT_EQ(principal.check({.command = acl::find_command("set")}).code(), ErrorCode::kPermissionDenied);
  principal.log_in("Basic Ym9iOnNlY3JldA==", [](const Status& status) { EXPECT_TRUE(status.ok()); });
  loop.settle();
  EXPECT_EQ(principal.name(), "bob");
  principal.log_in("", [](const Status& status) { EXPECT_TRUE(status.ok()); });
  EXPECT_EQ(principal.name(), "alice");
  users.set("alice", rules({"off", "~*", "+get"}));
  EXPECT_EQ(principal.account(), nullptr);
  EXPECT_EQ(principal.name(), "default");
  users.set("alice", rules({"on", "~*", "+get"}));
  EXPECT_NE(principal.account(), nullptr);
}

TEST_F(AccessTest, a_program_has_only_the_rights_of_its_sender) {
  users.set("alice", rules({"on", "~*", "+eval", "+exists", "+hlen"}));
  Principal principal(loop, &access, "10.0.0.1:5", "wire");
  principal.set_certified_name("alice");
  const auto may = [&](const api::Command& command) {
    return check_write(principal, {.commands = {&command, 1}}).ok();
  };
  EXPECT_TRUE(may(api::Script{.user = "alice", .bytes = "script"}));
  EXPECT_FALSE(may(api::Script{.user = "default", .bytes = "script"}));
  EXPECT_TRUE(may(api::Look{.key = "k", .query = {api::Aspect::kHashCount}}));
  EXPECT_FALSE(may(api::Look{.key = "k", .query = {api::Aspect::kHashPairs}}));
  EXPECT_FALSE(may(api::KillScript{}));
  EXPECT_FALSE(may(api::Effects{}));
  users.set("alice", rules({"on", "~*", "+get"}));
  EXPECT_FALSE(may(api::Script{.user = "alice", .bytes = "script"}));
}

TEST_F(AccessTest, each_command_of_a_request_is_judged_in_its_own_database) {
  users.set("alice", rules({"on", "~*", "+@all", "db=1,2"}));
  Principal principal(loop, &access, "10.0.0.1:5", "wire");
  principal.set_certified_name("alice");
  const api::KeyspaceRef other{.id = KeyspaceId(7), .kind = api::KeyspaceKind::kHash};
  const auto may = [&](const std::vector<api::Command>& commands, std::string_view name = "1") {
    return check_write(principal, {.commands = commands, .keyspace = name == "0" ? api::KeyspaceRef() : other}, name)
        .ok();
  };
  const api::Command put = api::Put{.key = "k", .value = "v"}, copy = api::Copy{.source = "k", .destination = "j"};
  EXPECT_TRUE(may({put, copy}));
  for (const char* const name : {"0", "3", ""}) EXPECT_FALSE(may({put}, name)) << name;
  EXPECT_TRUE(may({api::UseKeyspace{"2", other}, put}));
  EXPECT_FALSE(may({put, api::UseKeyspace{"default", {}}, put}));
  EXPECT_TRUE(may({api::UseKeyspace{"2", other, true}, copy}));
  EXPECT_FALSE(may({api::UseKeyspace{"default", {}, true}, copy}));
  EXPECT_FALSE(may({api::UseKeyspace{"1", other, true}, copy}, "0"));
  EXPECT_FALSE(may({api::DeleteAll{}}));
  const api::Command absent = api::Compare{.key = "k", .condition = api::Condition::kIfAbsent, .skips = 1};
  const std::vector<api::Command> back_and_forth = {absent, put, api::UseKeyspace{"default", {}},
                                                    api::UseKeyspace{"1", other}, put};
  EXPECT_TRUE(may(back_and_forth));
  EXPECT_FALSE(may({absent, api::UseKeyspace{"2", other}, put}));
  EXPECT_FALSE(check_write(principal, {.commands = back_and_forth, .keyspace = other, .branches = {3, 1}}, "1").ok());
  const auto script_in = [](std::string_view keyspace) {
    return write_fields(
        ScriptRequest{.sha = "sha", .text = "text", .call = {.keyspace = keyspace, .keys = {}, .arguments = {}}});
  };
  EXPECT_TRUE(may({api::Script{.user = "alice", .bytes = script_in("1")}}));
  EXPECT_FALSE(may({api::Script{.user = "alice", .bytes = script_in("2")}}));
  const std::string_view key = "k";
  const api::ReadRequest read{.what = api::GetRequest{.keys = {&key, 1}}, .keyspace = other};
  EXPECT_TRUE(check_read(principal, read, "2").ok());
  EXPECT_FALSE(check_read(principal, read, "3").ok() || check_read(principal, {.what = read.what}).ok());
}

TEST(UserTable, rules_of_a_later_version_allow_nothing) {
  const auto table = UserTable::make(
      {.revision = 1, .records = {{"a", {.rules = "on nopass ~* +@all new:thing", .created = 1}}}}, nullptr);
  EXPECT_FALSE(table->find("a")->rules().on);
}

}  // namespace
}  // namespace flux::server::access
