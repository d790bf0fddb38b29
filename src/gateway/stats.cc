#include "gateway/stats.h"

#include <fmt/core.h>

namespace flux::gateway {

void Stats::answered(std::string_view route, int status, Micros took) {
  const std::lock_guard lock(mutex_);
  ++answers_[{route, status}];
  micros_.record(static_cast<uint64_t>(took.count()));
}

void Stats::set_breaker(GroupId group, bool is_open) {
  const std::lock_guard lock(mutex_);
  breakers_[group] = is_open;
}

void Stats::add_metrics(std::span<const Stats* const> all, server::http::MetricsBuilder& builder) {
  Stats total;
  for (const Stats* each : all) {
    const std::lock_guard lock(each->mutex_);
    for (const auto& [labels, count] : each->answers_) total.answers_[labels] += count;
    for (const auto& [group, is_open] : each->breakers_) total.breakers_[group] |= is_open;
    total.micros_.merge(each->micros_);
  }
  for (const auto& [labels, count] : total.answers_) {
    builder.counter("fluxkv_gateway_requests_total", "HTTP requests that were answered.", static_cast<double>(count),
                    {{"route", std::string(labels.first)}, {"code", std::to_string(labels.second)}});
  }
  builder.summary_seconds("fluxkv_gateway_request_seconds", "Time until an HTTP request was answered.", total.micros_);
  const auto add = [&](const char* name, const char* help, Counter Stats::* counter,
                       const server::http::Labels& labels) {
    uint64_t sum = 0;
    for (const Stats* each : all) sum += (each->*counter).value();
    builder.counter(name, help, static_cast<double>(sum), labels);
  };
  const char* const limited = "Requests that a rate limit refused.";
  add("fluxkv_gateway_limited_total", limited, &Stats::limited_globally, {{"scope", "global"}});
  add("fluxkv_gateway_limited_total", limited, &Stats::limited_users, {{"scope", "user"}});
  add("fluxkv_gateway_coalesced_total", "Reads that shared the answer to another one.", &Stats::coalesced, {});
  const char* const cached = "Reads that allowed an answer from the cache.";
  add("fluxkv_gateway_cache_total", cached, &Stats::cache_hits, {{"result", "hit"}});
  add("fluxkv_gateway_cache_total", cached, &Stats::cache_misses, {{"result", "miss"}});
  for (const auto& [group, is_open] : total.breakers_) {
    builder.gauge("fluxkv_gateway_breaker_open", "1 while requests for the target are refused at once.",
                  is_open ? 1 : 0, {{"target", fmt::format("group {}", group)}});
  }
}

}  // namespace flux::gateway
