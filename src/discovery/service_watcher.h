// Follows the services in etcd: reads all keys, watches from the next revision, and reads again whenever the watch
// ends.
//
// Trouble with etcd must not take instances away from callers, whose health checks know better:
// - While etcd cannot be reached, nothing changes.
// - A key that is missing after an interruption counts for 15 more seconds, so that its owner can register again.
// - A service that has no keys left keeps its last addresses.
#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <optional>

#include "discovery/etcd_client.h"
#include "discovery/services.h"
#include "env/scoped_timer.h"

namespace flux::discovery {

// Parses the value of a key: HOST:PORT, etcd's {"Addr":"HOST:PORT"}, or Kitex's {"address":"HOST:PORT"}.
std::optional<env::Address> parse_instance_address(std::string_view value);

// Belongs to its loop.
class ServiceWatcher {
 public:
  // More than these are ignored.
  static constexpr size_t kServicesMax = 256;
  static constexpr size_t kInstancesMax = 2048;

  // Gets all services after each change. Each has at least one address, and none twice.
  using OnChange = std::function<void(const Services&)>;
  ServiceWatcher(env::Loop& loop, rpc::Transport transport, EtcdConfig config, OnChange on_change);

  // The time for which the watcher has not followed etcd; zero while it does. Thread-safe.
  Micros age() const { return age_; }

 private:
  struct Entry {
    std::string service;
    env::Address address;
    bool is_missing = false;  // in the last read of all keys
  };

  void read();
  void watch(int64_t revision);
  void put(const std::string& key, std::string_view value);
  void publish();
  void on_failure(const std::string& why);

  env::Loop& loop_;
  const OnChange on_change_;
  EtcdClient etcd_;
  env::ScopedTimer timer_;                // for the next read, or for dropping the missing entries
  std::map<std::string, Entry> entries_;  // by key
  Services services_;                     // as last reported
  std::optional<MonoTime> failing_since_;
  std::atomic<Micros> age_ = Micros();
};

}  // namespace flux::discovery
