// Goal: the slow log keeps the newest slow requests and where their time went. Spans reach a collector, and a collector
// that is slow, wrong or away costs only spans.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "env/testing/fake_net.h"
#include "observe/request_log.h"
#include "observe/spans.h"

namespace flux::observe {
namespace {

using ::testing::HasSubstr;

MonoTime at(int64_t millis) { return MonoTime(Millis(1'000 + millis)); }

api::FinishedRequest request(int64_t took_ms) {
  return {.door = "resp",
          .command = "SET",
          .key = "k",
          .client = "127.0.0.1:5",
          .began = at(0),
          .ended = at(took_ms),
          .at = WallMillis(5'000),
          .stages = {.asked = at(2), .synced = at(5), .decided = at(8)}};
}

TEST(RequestLog, keeps_the_newest_slow_requests) {
  RequestLog log(nullptr);
  log.finished(request(9));
  EXPECT_EQ(log.slow_count(), 0u);
  for (int64_t took = 10; took < 200; ++took) log.finished(request(took));
  EXPECT_EQ(log.slow_count(), 128u);
  const api::SlowRequest newest = log.slow(1).at(0);
  EXPECT_EQ(newest.id, 189u);
  EXPECT_EQ(newest.took, Millis(199));
  EXPECT_EQ(newest.queued, Millis(2));
  EXPECT_EQ(newest.synced, Millis(3));
  EXPECT_EQ(newest.replicated, Millis(6));
  EXPECT_EQ(newest.answered, Millis(191));
  log.set_slow_count_max(3);
  EXPECT_EQ(log.slow(10).size(), 3u);
  log.forget_slow();
  log.set_slow_after(Millis(500));
  log.finished(request(499));
  EXPECT_EQ(log.slow_count(), 0u);
}

TEST(RequestLog, a_stage_that_is_not_known_takes_no_time) {
  RequestLog log(nullptr);
  api::FinishedRequest elsewhere = request(50);
  elsewhere.stages = {};
  elsewhere.key = std::string_view("a key with more than it should have", 10);
  log.finished(elsewhere);
  const api::SlowRequest slow = log.slow(1).at(0);
  EXPECT_EQ(slow.queued + slow.synced + slow.replicated + slow.answered, Micros(0));
  EXPECT_EQ(slow.key, "a key with");
}

TEST(TraceContext, follows_the_standard) {
  const std::string header = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
  const std::optional<TraceContext> context = parse_traceparent(header);
  ASSERT_TRUE(context);
  EXPECT_EQ(to_traceparent(*context), header);
  EXPECT_EQ(span_text(context->span), "00f067aa0ba902b7");
  EXPECT_TRUE(parse_traceparent("01" + header.substr(2) + "-more")) << "a later version";
  for (const char* bad : {"", "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00",  // not recorded
                          "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01-more",
                          "00-4BF92F3577B34DA6A3CE929D0E0E4736-00f067aa0ba902b7-01",
                          "00-00000000000000000000000000000000-00f067aa0ba902b7-01",
                          "00-4bf92f3577b34da6a3ce929d0e0e4736-0000000000000000-01",
                          "ff-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
                          "00_4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"}) {
    EXPECT_FALSE(parse_traceparent(bad)) << bad;
  }
}

Result<std::optional<TracerOptions>> options_of(std::string_view collector,
                                                std::map<std::string, std::string> variables = {}) {
  return tracer_options(collector, {.service = "fluxkv", .instance = "n1"},
                        [&](const std::string& name) { return variables[name]; });
}

TEST(Tracer, finds_its_collector) {
  const TracerOptions plain = *options_of("http://otel").value();
  EXPECT_EQ(plain.collector, (env::Address{"otel", 4318}));
  EXPECT_EQ(plain.path, "/v1/traces");
  const TracerOptions full = *options_of("http://[::1]:99/base/").value();
  EXPECT_EQ(full.collector, (env::Address{"::1", 99}));
  EXPECT_EQ(full.path, "/base/v1/traces");
  EXPECT_FALSE(options_of("").value());
  for (const char* bad : {"otel:4318", "ftp://otel", "http://", "http://a b", "http://a:x", "http://u:p@a:1"}) {
    EXPECT_THAT(options_of(bad).status().message(), HasSubstr("http://127.0.0.1:4318")) << bad;
  }
}

TEST(Tracer, follows_the_variables_of_opentelemetry) {
  std::map<std::string, std::string> variables = {{"OTEL_EXPORTER_OTLP_ENDPOINT", "https://otel"},
                                                  {"OTEL_EXPORTER_OTLP_HEADERS", "Authorization=Basic%20YQ==, a = b"},
                                                  {"OTEL_RESOURCE_ATTRIBUTES", "service.name=loses,zone=1"},
                                                  {"OTEL_SERVICE_NAME", "shop"}};
  const TracerOptions options = *options_of("", variables).value();
  EXPECT_TRUE(options.uses_tls && options.collector.port == 443);
  using Pairs = std::map<std::string, std::string>;
  EXPECT_EQ(options.headers, (Pairs{{"Authorization", "Basic YQ=="}, {"a", "b"}}));
  EXPECT_EQ(options.resource, (Pairs{{"service.name", "shop"}, {"service.instance.id", "n1"}, {"zone", "1"}}));
  variables["OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"] = "http://traces/in";
  EXPECT_EQ(options_of("", variables).value()->path, "/in");
  variables["OTEL_EXPORTER_OTLP_HEADERS"] = "key=secret%0D%0AHost: other";
  EXPECT_EQ(options_of("", variables).status().message(),
            "OTEL_EXPORTER_OTLP_HEADERS is not like NAME=VALUE,NAME=VALUE");
  variables["OTEL_TRACES_EXPORTER"] = "Zipkin";
  EXPECT_EQ(options_of("http://jaeger", variables).value()->path, "/api/v2/spans");
  variables["OTEL_TRACES_EXPORTER"] = "none";
  EXPECT_FALSE(options_of("", variables).value());
}

TEST(Tracer, only_a_fault_of_the_server_is_an_error) {
  api::FinishedRequest traced = request(10);
  traced.parent = parse_traceparent("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01");
  traced.span = 1;
  const auto span = [&](int http_status, ErrorCode outcome) {
    traced.http_status = http_status;
    traced.outcome = outcome;
    return encode_spans(traced, *options_of("http://otel").value()).at(0);
  };
  const auto is_error = HasSubstr(R"("status":{"code":2)");
  EXPECT_THAT(span(404, ErrorCode::kNotFound), AllOf(Not(is_error), HasSubstr(R"({"intValue":"404"})")));
  EXPECT_THAT(span(0, ErrorCode::kWrongType), Not(is_error));
  EXPECT_THAT(span(503, ErrorCode::kUnavailable), is_error);
  EXPECT_THAT(span(0, ErrorCode::kOutcomeUnknown), is_error);
}

}  // namespace
}  // namespace flux::observe
