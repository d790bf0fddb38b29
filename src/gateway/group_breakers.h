// A circuit breaker for each Raft group. One for the whole cluster would turn the failure of a group into that of all.
//
// Owned by one loop.
#pragma once

#include <functional>
#include <map>

#include "api/kv_service.h"
#include "client/circuit_breaker.h"
#include "client/routing_map.h"
#include "env/loop.h"
#include "gateway/stats.h"

namespace flux::gateway {

// Makes a read whose status tells whether a group answers. It must work for a user who may only write.
using Probe = std::function<void(const api::ReadRequest& request, api::ReadDone done)>;

// Shared by all callers of a loop.
class GroupBreakers {
 public:
  // `routes` must outlive the object, and may change.
  GroupBreakers(env::Loop& loop, const client::RoutingMap& routes, Stats& stats)
      : loop_(loop), routes_(routes), stats_(stats) {}

  // Pass the request on to `next`, or refuse it with kUnavailable. Requests for several groups always pass, and so do
  // reads that need no quorum.
  void write(api::KvService& next, const Probe& send_probe, const api::WriteRequest& request, api::WriteDone done);
  void read(api::KvService& next, const Probe& send_probe, const api::ReadRequest& request, api::ReadDone done);

 private:
  // Returns a callback that records the outcome and then calls `done`. Null: the request was refused.
  // `when_slow` runs if there is no answer after half of the breaker's patience.
  template <typename Reply>
  absl::AnyInvocable<void(Reply)> admit(GroupId group, absl::AnyInvocable<void(Reply)> done, env::Task when_slow);
  // Returns a task that reads a key, to learn whether its group has a quorum.
  env::Task probing(const Probe& send_probe, GroupId group, api::KeyspaceRef keyspace, std::string_view key);
  void record(GroupId group, client::CircuitBreaker::Admission admission, bool failed);

  env::Loop& loop_;
  const client::RoutingMap& routes_;
  Stats& stats_;
  std::map<GroupId, client::CircuitBreaker> breakers_;
  // A slow request counts as a failure only if its group has answered no other one meanwhile: it may wait for long
  // work.
  struct Health {
    MonoTime answered;
    MonoTime probed;
  };
  std::map<GroupId, Health> health_;
};

// The breakers as a decorator.
class Breaking final : public api::KvService {
 public:
  Breaking(api::KvService& next, Probe probe, GroupBreakers& breakers)
      : next_(next), probe_(std::move(probe)), breakers_(breakers) {}
  void write(const api::WriteRequest& request, api::WriteDone done) override {
    breakers_.write(next_, probe_, request, std::move(done));
  }
  void read(const api::ReadRequest& request, api::ReadDone done) override {
    breakers_.read(next_, probe_, request, std::move(done));
  }

 private:
  api::KvService& next_;
  const Probe probe_;
  GroupBreakers& breakers_;
};

}  // namespace flux::gateway
