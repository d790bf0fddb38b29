// C++ as programs of each release write it. It must keep compiling, and keep its meaning.
#include <fmt/core.h>
#include <gtest/gtest.h>

#include "client/client.h"

namespace flux::golden {
namespace {

using client::ClientOptions;

TEST(Sources, client_options_of_version_0) {
  const ClientOptions all{{{"127.0.0.1", 7370}}, "name", Millis(500), 7};
  EXPECT_EQ(all.request_timeout, Millis(500));
  EXPECT_EQ(all.requests_max, 7U);
  EXPECT_EQ(all.user + all.password, "");
  const ClientOptions some = {{}, "name", std::chrono::seconds(2)};
  EXPECT_EQ(some.request_timeout, Millis(2000));
  EXPECT_EQ(some.requests_max, 100'000U);
}

TEST(Sources, client_options_of_version_1) {
  const std::string secret = "secret";
  ClientOptions options{{}, "name", "ann", secret, Millis(500), 7, 8};
  EXPECT_EQ(fmt::format("{} {} {}", options.user, options.password, options.requests_max), "ann secret 7");
  options = {.user = {secret.data(), 3}, .password = {}};
  EXPECT_EQ(options.user, "sec");
  EXPECT_EQ(options.request_timeout, Millis(10'000));
  options.user = std::string_view("view");
  options.password = options.user;
  options.user = "literal";
  std::string& reference = options.password;
  reference += options.user.empty() ? secret : options.user;
  EXPECT_EQ(std::string_view(options.password), "viewliteral");
  for (auto* text : {&options.user, &options.password}) *text = {};
  EXPECT_TRUE(options.password.empty());
}

TEST(Sources, addresses_of_version_0) {
  const api::NodeRecord made{NodeId(1), "n", {{"peer", "p"}, {"resp", "r"}, {"http", "h"}, {"wire", "w"}}};
  for (const api::NodeRecord& record : {made, *read_fields<api::NodeRecord>(write_fields(made), "a record")}) {
    EXPECT_EQ(record.peer_address + record.resp_address + record.http_address + record.wire_address, "prhw");
  }
  EXPECT_EQ((api::NodeRecord{.id = NodeId(1), .name = "n", .peer_address = "p"}.peer_address), "p");
}

}  // namespace
}  // namespace flux::golden
