// Goal: only the console may act through a browser, programs notice nothing of that, and a request in the body of
// another one is judged like any.
#include <fmt/core.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "server/http/browser_guard.h"
#include "server/http/long_request.h"
#include "server/http/routes.h"
#include "server/request_times.h"

namespace flux::server::http {
namespace {

using HeaderList = std::vector<std::pair<std::string, std::string>>;

// Returns "program", "browser", "own page" or "refused".
std::string sender_of(const std::string& method, const std::string& path, const std::string& host,
                      const HeaderList& more) {
  Request request{.method = method, .path = path};
  request.headers.set("Host", host);
  for (const auto& [name, value] : more) request.headers.insert(name, value);
  const std::string names[] = {"kv.example"};
  const Result<Sender> sender =
      check_sender(method, request.headers, find_operation(node_operations(), request), names);
  if (!sender.ok()) return "refused";
  return *sender == Sender::kProgram ? "program" : *sender == Sender::kBrowser ? "browser" : "own page";
}

TEST(BrowserGuard, programs_may_use_any_name) {
  EXPECT_EQ(sender_of("GET", "/watch", "other", {}), "program");
  EXPECT_EQ(sender_of("GET", "/watch", "other", {{"Accept-Language", "*"}, {"Sec-Fetch-Mode", "cors"}}), "program");
  EXPECT_EQ(sender_of("GET", "/watch", "other", {{"Accept-Language", "*"}, {"User-Agent", "Deno/2"}}), "program");
  EXPECT_EQ(sender_of("GET", "/kv/", "other", {{"Accept-Language", "*"}, {"Connection", "keep-alive"}}), "refused");
  EXPECT_EQ(sender_of("GET", "/kv/", "other", {{"Accept-Language", "*"}, {"User-Agent", "Mozilla/5.0"}}), "refused");
  EXPECT_EQ(sender_of("PUT", "/kv/", "other", {{"Accept-Language", "en"}}), "program");
}

TEST(BrowserGuard, a_browser_must_use_a_name_of_the_node) {
  for (const char* host : {"10.0.0.1:8379", "[::1]:8379", "localhost", "a.localhost:1", "KV.example.:8379"}) {
    EXPECT_EQ(sender_of("GET", "/status", host, {{"Accept-Language", "en"}}), "browser") << host;
  }
  for (const std::string host : {"other:8379", "10.0.0.1.other", "localhost.other", "xlocalhost", "a.kv.example", ""}) {
    EXPECT_EQ(sender_of("GET", "/status", host, {{"Accept-Language", ""}}), "refused") << host;
    EXPECT_EQ(sender_of("GET", "/console/", host, {{"Sec-Fetch-Site", "none"}}), "refused") << host;
    EXPECT_EQ(sender_of("PUT", "/kv/", host, {{"Origin", "http://" + host}}), "refused") << host;
  }
}

TEST(BrowserGuard, another_origin_may_only_link_to_the_console) {
  for (const char* origin : {"http://other", "http://localhost:3000", "http://localhost", "null"}) {
    EXPECT_EQ(sender_of("PUT", "/kv/", "localhost:8379", {{"Origin", origin}}), "refused") << origin;
    EXPECT_EQ(sender_of("GET", "/status", "localhost:8379", {{"Origin", origin}}), "refused") << origin;
  }
  for (const char* site : {"cross-site", "same-site"}) {
    EXPECT_EQ(sender_of("GET", "/kv/", "localhost", {{"Sec-Fetch-Site", site}}), "refused");
    EXPECT_EQ(sender_of("GET", "/console/", "localhost", {{"Sec-Fetch-Site", site}}), "browser");
  }
  EXPECT_EQ(sender_of("PUT", "/kv/", "10.0.0.1:8379", {{"Origin", "http://10.0.0.1:8379"}}), "own page");
  EXPECT_EQ(sender_of("PUT", "/kv/", "10.0.0.1", {{"Origin", "https://proxy"}, {"Sec-Fetch-Site", "same-origin"}}),
            "own page");
}

TEST(BrowserGuard, an_image_of_any_page_has_no_effect) {
  for (const char* path : {"/watch", "/debug/profile"}) {
    EXPECT_EQ(sender_of("GET", path, "10.0.0.1", {{"Accept-Language", "en"}}), "refused");
    EXPECT_EQ(sender_of("GET", path, "localhost", {{"Sec-Fetch-Site", "none"}}), "refused");
    EXPECT_EQ(sender_of("GET", path, "10.0.0.1", {{"Accept-Language", "en"}, {"X-Requested-With", "x"}}), "own page");
  }
}

TEST(LongRequest, becomes_the_request_in_its_body) {
  Request request{.method = "POST", .query = {{"outer", ""}}, .body = "PUT /kv/..%00?ttl=5\nvalue\n"};
  EXPECT_TRUE(unwrap_long_request(node_operations(), request).value()->policy.right.is("set"));
  EXPECT_EQ(request.key, std::string("..\0", 3));
  EXPECT_THAT(request.query, ::testing::ElementsAre(::testing::Pair("ttl", "5")));
  EXPECT_EQ(request.body, "value\n");
}

TEST(LongRequest, refuses_what_a_header_could_not_ask) {
  for (const std::string& body :
       {std::string(), std::string("GET\n"), std::string("GET /status"), std::string("GET x\n"),
        std::string("POST /long\n"), std::string("HEAD /status\n"), "GET /kv/" + std::string(600'000, 'k') + "\n",
        "DELETE /kv/k\n" + std::string(kBodyBytesMax + 1, 'v')}) {
    Request request{.method = "POST", .body = body};
    EXPECT_FALSE(unwrap_long_request(node_operations(), request).ok()) << body.substr(0, 20);
  }
}

TEST(Target, never_leads_to_a_handler_of_keys_without_a_key) {
  for (const Operation& operation : node_operations()) {
    if (!operation.path.ends_with("{key}")) continue;
    const std::string path = operation.path.substr(0, operation.path.find('{')) + "k";
    for (size_t at = 1; at < path.size(); ++at) {
      Request request;
      const std::string escaped = fmt::format("{}%{:02x}{}", path.substr(0, at), int{path[at]}, path.substr(at + 1));
      EXPECT_TRUE(!parse_target(escaped, request).ok() || request.key == "k") << escaped;
    }
  }
}

TEST(TimeBuckets, quantiles_lie_within_their_buckets) {
  TimeBuckets times;
  EXPECT_EQ(times.quantile_us(0.99), 0U);
  times.counts[3] = 98;  // 500 to 1,000
  times.counts[6] = 2;   // 5,000 to 10,000
  EXPECT_NEAR(static_cast<double>(times.quantile_us(0.49)), 750, 1);
  EXPECT_NEAR(static_cast<double>(times.quantile_us(0.99)), 7'500, 1);
  times.counts.back() = 100;
  EXPECT_EQ(times.quantile_us(0.99), kTimeBoundsUs.back());
}

}  // namespace
}  // namespace flux::server::http
