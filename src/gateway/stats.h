// The metrics of a gateway. Each loop counts in its own Stats.
#pragma once

#include <map>
#include <mutex>
#include <span>
#include <string_view>
#include <utility>

#include "base/counter.h"
#include "server/http/metrics.h"
#include "upstream/upstream.h"

namespace flux::gateway {

class Stats {
 public:
  Counter limited_globally;
  Counter limited_users;
  Counter coalesced;
  Counter cache_hits;
  Counter cache_misses;

  // `route` lives forever.
  void answered(std::string_view route, int status, Micros took);
  void set_breaker(GroupId group, bool is_open);

  // Adds the sums of all loops. Any thread.
  static void add_metrics(std::span<const Stats* const> all, std::span<const upstream::UpstreamStats> upstreams,
                          server::http::MetricsBuilder& builder);

 private:
  mutable std::mutex mutex_;  // for all below
  std::map<std::pair<std::string_view, int>, uint64_t> answers_;
  Histogram micros_;
  std::map<GroupId, bool> breakers_;
};

}  // namespace flux::gateway
