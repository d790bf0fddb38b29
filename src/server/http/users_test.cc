// Goal: the user of a request is known, and judged, before its body is read.
#include <absl/strings/escaping.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "env/testing/fake_net.h"
#include "server/access/edit.h"
#include "server/access/secret.h"
#include "server/http/door.h"
#include "server/testing/fake_keys.h"
#include "server/testing/fake_users.h"

namespace flux::server::http {
namespace {

using ::testing::AllOf;
using ::testing::HasSubstr;
using ::testing::StartsWith;

std::string basic(const std::string& pair) {
  return "Authorization: Basic " + std::string(absl::Base64Escape(pair)) + "\r\n";
}

std::string request(const std::string& line, const std::string& headers = {}, const std::string& body = {}) {
  const std::string length = body.empty() ? "" : "Content-Length: " + std::to_string(body.size()) + "\r\n";
  return line + " HTTP/1.1\r\nHost: x\r\n" + headers + length + "\r\n" + body;
}

class HttpUsersTest : public ::testing::Test {
 protected:
  void SetUp() override {
    set("default", {"on", ">p"});
    set("alice", {"on", ">secret", "~app:*", "+get", "+set", "+flux.scan", "+select|orders"});
    set("root", {"on", ">secret", "~*", "+@all"});
    admin.keyspaces.emplace("orders", api::KeyspaceRef{.id = KeyspaceId(7)});
    admin.keyspaces.emplace("other", api::KeyspaceRef{.id = KeyspaceId(8)});
    door = Door::open(network, {{.loop = &loop, .kv = &keys, .admin = &admin, .access = &access}}, {}).value();
    wire = network.dial();
  }
  void set(const std::string& name, const std::vector<std::string>& words) {
    users.set(name, access::edit_rules({}, words).value());
  }
  std::string ask(const std::string& text) {
    wire->give(text);
    loop.settle();
    return wire->take();
  }
  // The status of a request of a user.
  std::string status(const std::string& user, const std::string& line) {
    const std::string body = line.starts_with("P") ? "x" : "";
    wire = network.dial();
    return ask(request(line, user.empty() ? "" : basic(user + ":secret"), body)).substr(9, 3);
  }

  env::testing::FakeLoop loop;
  env::testing::FakeNetwork network;
  testing::FakeKeys keys{loop};
  testing::FakeAdmin admin{loop};
  testing::FakeUsers users{admin};
  testing::TurnExecutor hashing;
  access::Access access{users, hashing};
  std::unique_ptr<Door> door;
  std::shared_ptr<env::testing::FakeWire> wire;
};

TEST_F(HttpUsersTest, each_operation_is_judged_as_the_redis_command_that_does_the_same) {
  for (const char* open : {"GET /livez", "GET /readyz"}) EXPECT_EQ(status("", open), "200") << open;
  for (const char* closed : {"GET /", "GET /metrics", "GET /kv/app:1", "POST /cluster/rebalance", "GET /nowhere"}) {
    EXPECT_EQ(status("", closed), "401") << closed;
  }
  const std::pair<const char*, const char*> cases[] = {
      {"GET /kv/app:1", "404"},
      {"PUT /kv/app:1", "204"},
      {"DELETE /kv/app:1", "403"},
      {"GET /kv/other", "403"},
      {"GET /kv?prefix=app:", "200"},
      {"GET /kv?prefix=ap", "403"},
      {"GET /kv", "403"},
      {"GET /kv/app:1?keyspace=orders", "404"},
      {"GET /status", "403"},
      {"GET /kv/app:1?keyspace=other", "403"},
      {"GET /cluster", "403"},
      {"POST /cluster/rebalance", "403"},
      {"GET /nowhere", "404"},
      {"POST /leader/transfer", "403"},
  };
  for (const auto& [line, answer] : cases) EXPECT_EQ(status("alice", line), answer) << line;
  EXPECT_EQ(status("root", "GET /status"), "200");
  EXPECT_EQ(status("root", "GET /kv"), "200");
}

TEST_F(HttpUsersTest, the_body_of_a_stranger_is_not_read) {
  const std::string put = "PUT /kv/app:1 HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: 1000000\r\n";
  EXPECT_THAT(ask(put + "\r\n"), AllOf(StartsWith("HTTP/1.1 401"), HasSubstr("WWW-Authenticate: Basic realm")));
  wire = network.dial();
  EXPECT_THAT(ask(put + basic("alice:wrong") + "\r\n"), StartsWith("HTTP/1.1 401"));
  wire = network.dial();
  EXPECT_EQ(ask(put + basic("alice:secret") + "\r\n"), "HTTP/1.1 100 Continue\r\n\r\n");
  EXPECT_EQ(keys.writes, 0U);
}

TEST_F(HttpUsersTest, a_connection_may_have_a_user_per_request) {
  const std::string alice = basic("alice:secret");
  const std::string answers = ask(request("PUT /kv/app:1", alice, "body") + request("GET /kv/app:1") +
                                  request("GET /kv/app:1", alice) + request("GET /kv/app:1", basic("root:secret")));
  EXPECT_THAT(answers, StartsWith("HTTP/1.1 204"));
  EXPECT_EQ(hashing.submitted, 2) << "each password is hashed once";
  size_t at = 0;
  for (const char* each : {"HTTP/1.1 204", "HTTP/1.1 401", "HTTP/1.1 404", "HTTP/1.1 404"}) {
    at = answers.find(each, at);
    ASSERT_NE(at, std::string::npos) << each << "\n" << answers;
  }
  set("alice", {"on", ">new", "~*", "+get"});
  EXPECT_THAT(ask(request("GET /kv/app:1", alice)), StartsWith("HTTP/1.1 401"));
}

TEST_F(HttpUsersTest, tokens_and_what_is_neither) {
  set("reader", {"on", "#" + access::sha256_hex("abc"), "~*", "+get"});
  EXPECT_THAT(ask(request("GET /kv/a", "Authorization: Bearer abc\r\n")), StartsWith("HTTP/1.1 404"));
  EXPECT_THAT(ask(request("GET /kv/a", "Authorization: Bearer abd\r\n")), StartsWith("HTTP/1.1 401"));
  EXPECT_THAT(ask(request("GET /kv/a", "Authorization: Digest x\r\n")), StartsWith("HTTP/1.1 401"));
  EXPECT_THAT(ask(request("GET /kv/a", "X-Flux-User: root\r\n")), StartsWith("HTTP/1.1 401"));
}

TEST_F(HttpUsersTest, a_node_that_joins_is_unavailable) {
  users.joins = true;
  EXPECT_EQ(status("", "GET /kv/app:1"), "503");
  users.joins = false;
  EXPECT_EQ(status("", "GET /kv/app:1"), "401");
}

}  // namespace
}  // namespace flux::server::http
