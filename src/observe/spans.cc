#include "observe/spans.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/json.hpp>

#include "base/entropy.h"

namespace flux::observe {
namespace {

namespace json = boost::json;

struct Span {
  std::string trace;
  std::string_view name;
  uint64_t id = 0;
  uint64_t parent = 0;  // 0: none
  bool is_request = false;
  int64_t begin_us = 0;  // since 1970
  int64_t end_us = 0;
  json::object attributes;  // texts and integers
  std::string_view error;   // empty: none
};

// OpenTelemetry marks a server's span as an error only if the server is at fault. A missing key is an answer.
bool is_fault_of_server(const api::FinishedRequest& request) {
  if (request.http_status != 0) return request.http_status >= 500;
  using enum ErrorCode;
  constexpr ErrorCode kFaults[] = {kOverloaded,     kOutOfMemory, kUnavailable, kTimeout,     kNoSpace,
                                   kOutcomeUnknown, kCorruption,  kIo,          kUnsupported, kDataLoss};
  return std::ranges::count(kFaults, request.outcome) > 0;
}

json::object otlp_attribute(std::string_view key, const json::value& value) {
  if (value.is_string()) return {{"key", key}, {"value", json::object{{"stringValue", value}}}};
  return {{"key", key}, {"value", json::object{{"intValue", json::serialize(value)}}}};
}

json::object as_otlp(const Span& span) {
  constexpr int kInternalKind = 1;
  constexpr int kServerKind = 2;
  constexpr int kErrorStatus = 2;
  json::array attributes;
  for (const auto& each : span.attributes) attributes.push_back(otlp_attribute(each.key(), each.value()));
  json::object out{{"traceId", span.trace},
                   {"spanId", span_text(span.id)},
                   {"name", span.name},
                   {"kind", span.is_request ? kServerKind : kInternalKind},
                   {"startTimeUnixNano", fmt::format("{}000", span.begin_us)},
                   {"endTimeUnixNano", fmt::format("{}000", span.end_us)},
                   {"attributes", std::move(attributes)}};
  if (span.parent != 0) out["parentSpanId"] = span_text(span.parent);
  if (!span.error.empty()) out["status"] = {{"code", kErrorStatus}, {"message", span.error}};
  return out;
}

json::object as_zipkin(const Span& span, const TracerOptions& options) {
  json::object tags;
  for (const auto& [name, value] : options.resource) tags[name] = value;
  for (const auto& each : span.attributes) {
    tags[each.key()] = each.value().is_string() ? each.value() : json::value(json::serialize(each.value()));
  }
  if (!span.error.empty()) tags["error"] = span.error;
  json::object out{{"traceId", span.trace},
                   {"id", span_text(span.id)},
                   {"name", span.name},
                   {"timestamp", span.begin_us},
                   {"duration", std::max<int64_t>(span.end_us - span.begin_us, 1)},  // 0 would mean "not known"
                   {"localEndpoint", json::object{{"serviceName", options.resource.at("service.name")}}},
                   {"tags", std::move(tags)}};
  if (span.parent != 0) out["parentId"] = span_text(span.parent);
  if (span.is_request) out["kind"] = "SERVER";
  return out;
}

}  // namespace

std::vector<std::string> encode_spans(const api::FinishedRequest& request, const TracerOptions& options) {
  std::vector<std::string> encoded;
  const auto add = [&](Span span, MonoTime from, MonoTime to) {
    // The wall clock has milliseconds, so all times of a request are counted from its end.
    const int64_t ended_us = static_cast<int64_t>(request.at.value()) * 1'000;
    span.trace = trace_text(*request.parent);
    span.begin_us = ended_us - (request.ended - from).count();
    span.end_us = ended_us - (request.ended - to).count();
    encoded.push_back(
        json::serialize(options.format == TraceFormat::kZipkin ? as_zipkin(span, options) : as_otlp(span)));
  };
  Span whole{.name = request.command, .id = request.span, .parent = request.parent->span, .is_request = true};
  whole.attributes = {
      {"db.system", "fluxkv"}, {"network.protocol.name", request.door}, {"client.address", request.client}};
  if (request.http_status != 0) whole.attributes["http.response.status_code"] = request.http_status;
  if (request.outcome != ErrorCode::kOk) whole.attributes["db.response.status_code"] = to_string(request.outcome);
  if (is_fault_of_server(request))
    whole.error = request.outcome == ErrorCode::kOk ? "failed" : to_string(request.outcome);
  add(std::move(whole), request.began, request.ended);

  const auto add_stage = [&](std::string_view name, MonoTime from, MonoTime to) {
    if (from != MonoTime() && to >= from) add({.name = name, .id = random_id(), .parent = request.span}, from, to);
  };
  const api::Stages& stages = request.stages;
  if (stages.asked != MonoTime()) add_stage("queue", request.began, stages.asked);
  add_stage("sync", stages.asked, stages.synced);
  add_stage("replicate", stages.asked, stages.decided);
  add_stage("apply and answer", stages.decided, request.ended);
  return encoded;
}

std::string encode_batch(std::span<const std::string> spans, const TracerOptions& options) {
  if (options.format == TraceFormat::kZipkin) return fmt::format("[{}]", fmt::join(spans, ","));
  json::array about;
  for (const auto& [name, value] : options.resource) {
    about.insert(name == "service.name" ? about.begin() : about.end(), otlp_attribute(name, json::value(value)));
  }
  return fmt::format(R"({{"resourceSpans":[{{"resource":{{"attributes":{}}},)"
                     R"("scopeSpans":[{{"scope":{{"name":"fluxkv"}},"spans":[{}]}}]}}]}})",
                     json::serialize(about), fmt::join(spans, ","));
}

}  // namespace flux::observe
