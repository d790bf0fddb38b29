#include "gateway/stats.h"

#include <fmt/core.h>

namespace flux::gateway {
namespace {

// Each worker judges the instances of an upstream by itself. The metrics show the worst judgement.
void add_instances(std::span<const upstream::UpstreamStats> upstreams, server::http::MetricsBuilder& builder) {
  std::map<std::string, const upstream::UpstreamStats*> worst;
  for (const upstream::UpstreamStats& each : upstreams) {
    if (auto& known = worst[each.name]; known == nullptr || each.healthy < known->healthy) known = &each;
  }
  for (const auto& [name, stats] : worst) {
    const std::pair<const char*, size_t> counts[] = {
        {"healthy", stats->healthy}, {"unhealthy", stats->unhealthy}, {"ejected", stats->ejected}};
    for (const auto& [state, count] : counts) {
      builder.gauge("fluxkv_gateway_upstreams", "Instances of gRPC services.", static_cast<double>(count),
                    {{"service", name}, {"state", state}});
    }
  }
}

}  // namespace

void Stats::answered(std::string_view route, int status, Micros took) {
  const std::lock_guard lock(mutex_);
  ++answers_[{route, status}];
  micros_.record(static_cast<uint64_t>(took.count()));
}

void Stats::set_breaker(GroupId group, bool is_open) {
  const std::lock_guard lock(mutex_);
  breakers_[group] = is_open;
}

void Stats::add_metrics(std::span<const Stats* const> all, std::span<const upstream::UpstreamStats> upstreams,
                        server::http::MetricsBuilder& builder) {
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
  std::map<std::string, bool> breakers;
  for (const auto& [group, is_open] : total.breakers_) breakers[fmt::format("group {}", group)] = is_open;
  for (const upstream::UpstreamStats& each : upstreams) breakers["upstream " + each.name] |= each.breaker_open;
  for (const auto& [target, is_open] : breakers) {
    builder.gauge("fluxkv_gateway_breaker_open", "1 while requests for the target are refused at once.",
                  is_open ? 1 : 0, {{"target", target}});
  }
  add_instances(upstreams, builder);
}

}  // namespace flux::gateway
