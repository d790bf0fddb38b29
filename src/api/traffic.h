// Counts the requests at all doors of a process, and holds keyspaces to their rates (docs/design/0040-quotas.md).
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "base/published.h"
#include "base/types.h"

namespace flux::api {

struct BusyKey;  // api/survey.h

// Gives each request of a keyspace a time at which it may begin. Thread-safe.
class RateLimit {
 public:
  // 0: no limit.
  void set_rate(double per_second);
  // Returns the time to wait. If that is above `wait_max`, nothing is reserved.
  Micros reserve(uint64_t requests, MonoTime now, Micros wait_max);

  struct Demand {
    uint64_t requests = 0;
    bool has_waited = false;
  };
  // Since the last call.
  Demand take_demand(MonoTime now);

 private:
  std::atomic<int64_t> interval_ns_ = 0;
  std::atomic<int64_t> next_ns_ = 0;  // when the next request may begin
  std::atomic<uint64_t> requests_ = 0;
  std::atomic<bool> has_waited_ = false;
};

// Lets a wait end with others, so that their requests share a turn of the loop and a sync.
Micros whole_beats(MonoTime now, Micros wait);

// Finds the most frequent keys in bounded memory, as Misra and Gries do. It counts only while somebody asks.
// Thread-safe.
class BusyKeys {
 public:
  bool is_on() const { return is_on_.load(std::memory_order_relaxed); }
  void note(KeyspaceId keyspace, std::string_view key, MonoTime now);
  // The busiest keys of the last seconds, with lower bounds of their rates. Begins to count if nobody had asked.
  std::vector<BusyKey> ask(MonoTime now);

 private:
  std::atomic<bool> is_on_ = false;
  std::mutex mutex_;  // guards the others
  MonoTime since_;
  MonoTime asked_;
  std::map<std::pair<KeyspaceId, std::string>, uint64_t> counts_;
};

struct Traffic {
  using Limits = std::map<KeyspaceId, std::shared_ptr<RateLimit>>;
  Published<Limits> limits;
  BusyKeys busy_keys;
};

// The way of one loop to the Traffic, which outlives it.
class TrafficGate {
 public:
  explicit TrafficGate(Traffic& traffic) : busy_keys_(traffic.busy_keys), limits_(traffic.limits) {}
  // False spares the other calls.
  bool is_watched() { return !limits_.get().empty() || busy_keys_.is_on(); }
  // Null if the keyspace has no quota. Valid until the next call.
  RateLimit* limit_of(KeyspaceId keyspace) {
    const Traffic::Limits& all = limits_.get();
    const auto found = all.find(keyspace);
    return found != all.end() ? found->second.get() : nullptr;
  }
  BusyKeys& busy_keys() { return busy_keys_; }

 private:
  BusyKeys& busy_keys_;
  Published<Traffic::Limits>::Reader limits_;
};

}  // namespace flux::api
