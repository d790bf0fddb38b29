// The instances of one upstream, and the services that they offer. Belongs to one loop.
//
// Calls go round robin to the healthy instances, or to all if none is healthy. grpc.health.v1 is asked every 5 seconds.
// Five failed calls in a row eject an instance for 30 seconds, but never more than half of the instances.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "client/circuit_breaker.h"
#include "env/scoped_timer.h"
#include "rpc/channel.h"
#include "upstream/reflection.h"

namespace flux::upstream {

struct UpstreamStats {
  std::string name;
  size_t healthy = 0;  // each instance counts in one of these three
  size_t unhealthy = 0;
  size_t ejected = 0;
  bool breaker_open = false;
};

// Whether the end of a call counts against its instance. Errors of the application do not.
bool is_failure(const rpc::CallEnd& end);

class Upstream {
 public:
  struct Instance {
    Instance(env::Loop& loop, rpc::Transport transport, const env::Address& address)
        : channel(loop, transport, address), stream_channel(loop, transport, address) {}
    rpc::Channel channel;
    // Servers limit the calls of a connection, often to 100. Endless streams must not block the other calls.
    rpc::Channel stream_channel;
    std::unique_ptr<rpc::ClientCall> health_check;
    bool is_serving = true;  // by the last health check
    int failures = 0;        // in a row
    MonoTime ejected_until;
  };
  using Admission = client::CircuitBreaker::Admission;

  // A `fixed` catalog replaces reflection. `on_change` runs when a reflection has ended or the stats may have changed,
  // but not inside set_addresses() or reflect().
  Upstream(env::Loop& loop, rpc::Transport transport, std::string name, std::optional<Catalog> fixed,
           std::function<void()> on_change);

  // Instances that stay keep their connection and state. Calls to the others go on to their end.
  void set_addresses(const std::vector<env::Address>& addresses);

  // The result of the last reflection that succeeded; empty before.
  const Catalog& catalog() const { return catalog_; }
  const Status& reflection_status() const { return reflection_status_; }
  // Reads the catalog again, at most once in a second. The upstream does so itself every minute, after a failed
  // reflection, and when an instance is added, is removed or has recovered.
  void reflect();
  // Whether a reflection that began at or before `time` is under way.
  bool is_reflecting_since(MonoTime time) const { return reflection_ != nullptr && *reflected_at_ <= time; }

  // Returns the next instance; `avoid` only if there is no other. Null if there are no instances.
  std::shared_ptr<Instance> pick(const Instance* avoid = nullptr);
  // Reports the end of one attempt.
  void record(Instance& instance, bool failed);

  // The circuit breaker, which counts requests and not their attempts.
  Admission admit() { return breaker_.admit(loop_.now()); }
  void record(Admission admission, bool failed);

  const std::string& name() const { return name_; }
  UpstreamStats stats() const;

 private:
  bool is_ejected(const Instance& instance) const { return loop_.now() < instance.ejected_until; }
  void schedule_checks();
  void check_health(Instance& instance, bool is_repeated = false);
  void start_reflection(size_t attempts);

  env::Loop& loop_;
  const rpc::Transport transport_;
  const std::string name_;
  const bool is_fixed_;
  const std::function<void()> on_change_;
  std::vector<std::shared_ptr<Instance>> instances_;
  size_t next_ = 0;  // of the round robin
  client::CircuitBreaker breaker_;
  env::ScopedTimer timer_;
  Catalog catalog_;
  std::unique_ptr<Reflection> reflection_;  // null: none is under way
  std::optional<MonoTime> reflected_at_;    // when the last one began
  Status reflection_status_;
  bool is_outdated_ = false;  // a reflection was wanted too soon after the last one
};

}  // namespace flux::upstream
