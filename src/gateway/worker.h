// The gateway on one loop: a client of the cluster, and the callers whose requests it sends.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "api/traffic.h"
#include "gateway/caller.h"
#include "gateway/cluster_info.h"
#include "upstream/invoker.h"

namespace flux::gateway {

struct Options {
  // Its user is the gateway's own, who reads the map and counts for `is_rate_shared`. Without endpoints, those of the
  // nodes in etcd are used.
  client::ClientOptions client;
  discovery::Services upstreams;  // these hide the services of the same name in etcd
  Rate rate;
  Rate user_rate;
  bool is_rate_shared = false;  // `rate` is that of all gateways together
  size_t cache_bytes = 0;
  uint64_t trace_percent = 0;  // of the requests without a trace, those that begin one
};

// The state that all workers share. Thread-safe.
struct Shared {
  explicit Shared(Options given) : options(std::move(given)) {}

  const Options options;
  TokenBucket bucket{options.rate};
  SharedRate shared_rate{options.rate.per_second};
  UserBuckets user_buckets{options.user_rate};
  CacheStore cache{options.cache_bytes};
  Lifecycle lifecycle;
  api::Traffic traffic;
  server::access::AuditLog* audit = nullptr;  // set before the loops run
};

// Owned by one loop, which must have stopped when the worker is destroyed. The arguments outlive it.
class Worker final : public server::Proxy {
 public:
  Worker(env::Loop& loop, env::Network& network, upstream::InvokerOptions calls, Shared& shared,
         api::RequestLog* requests, Rng rng);

  // For the doors.
  const server::LoopServices& services() const { return anonymous_->services(); }
  // The worker that has made these services.
  static Worker& of(const server::LoopServices& services) { return static_cast<Worker&>(*services.proxy); }
  upstream::Invoker& invoker() { return invoker_; }
  // Takes all services in etcd.
  void set_discovered(discovery::Services services);
  const Stats& stats() const { return stats_; }
  // Whether the doors judge by the rules of the cluster. Until then, only requests that a node judges may pass.
  bool knows_rules() const { return anonymous_->is_identified(); }

  server::CallerPtr anonymous() override { return anonymous_; }
  void log_in(server::access::Credentials credentials, const std::string& address, LoggedIn done) override;
  server::Quota admit() override;
  server::access::AuditLog* audit_log() override { return shared_.audit; }
  bool begins_trace() override { return rng_.below(100) < shared_.options.trace_percent; }
  void answered(std::string_view route, int status, Micros took) override { stats_.answered(route, status, took); }

 private:
  struct Known {
    std::shared_ptr<Caller> caller;
    // The credentials are recognized only from these. Others could otherwise guess without the delays of the nodes.
    std::set<std::string> networks;
    MonoTime last_used;
    bool is_in_use() const { return caller.use_count() > 1; }
  };

  std::shared_ptr<Caller> make_caller(client::IdentityPtr login);
  Result<server::CallerPtr> remember(const std::string& digest, const std::string& network,
                                     std::shared_ptr<Caller> caller);
  // Runs twice a second.
  void tick();
  void refresh_callers();
  void follow_map();
  void follow_rates();
  void report_reachability();

  env::Loop& loop_;
  Shared& shared_;
  Rng rng_;
  Stats stats_;
  client::Client client_;
  const client::IdentityPtr own_login_;
  RateCounters rate_counters_;  // as the gateway's own user
  ClusterInfo cluster_;
  GroupBreakers breakers_;
  upstream::Invoker invoker_;
  const server::LoopServices services_;  // the part that all callers have
  const std::shared_ptr<Caller> anonymous_;
  std::map<std::string, Known> known_;                     // by the digest of the credentials
  std::map<std::string, std::vector<LoggedIn>> checking_;  // by digest and network
  std::vector<env::Address> discovered_nodes_;             // wire addresses
  ConfigNum followed_;
  bool is_asking_for_rates_ = false;
  std::optional<bool> was_reachable_;
};

}  // namespace flux::gateway
