// Holds requests back until the rate of their keyspace allows them. For the doors that cannot stop reading a
// connection, because its other requests may be for other keyspaces.
//
// Owned by one loop, which must have stopped when it is destroyed.
#pragma once

#include <map>

#include "api/kv_service.h"
#include "api/traffic.h"
#include "env/loop.h"

namespace flux::server {

class PacedKv final : public api::KvService {
 public:
  // A request that would wait longer gets kOverloaded, before its client gives up and must doubt its outcome.
  static constexpr Micros kWaitMax = Millis(3'000);

  // The references must outlive the service.
  PacedKv(env::Loop& loop, api::KvService& next, api::Traffic& traffic) : loop_(loop), next_(next), gate_(traffic) {}

  void write(const api::WriteRequest& request, api::WriteDone done) override;
  void read(const api::ReadRequest& request, api::ReadDone done) override;
  api::CrossGroup cross_group() const override { return next_.cross_group(); }

 private:
  struct Held {
    uint64_t lane = 0;
    size_t bytes = 0;
    env::Task send;
  };
  struct Lane {
    MonoTime last;
    size_t held = 0;
  };
  // When the request may go; nullopt: at once.
  Result<std::optional<MonoTime>> reserve(api::KeyspaceRef keyspace, uint64_t requests, uint64_t lane);
  void hold(MonoTime until, Held request);
  void release(MonoTime until);

  env::Loop& loop_;
  api::KvService& next_;
  api::TrafficGate gate_;
  std::multimap<MonoTime, Held> held_;
  size_t held_bytes_ = 0;
  std::map<uint64_t, Lane> lanes_;  // those with held writes
};

}  // namespace flux::server
