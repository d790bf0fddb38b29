// Makes guessing slow: after some failures, the logins from one address are checked one after the other, with growing
// pauses. Thread-safe.
#pragma once

#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "base/types.h"

namespace flux::server::access {

class LoginDelays {
 public:
  static constexpr int kFreeFailures = 5;
  static constexpr Micros kDelayMin = Millis(100);
  static constexpr Micros kDelayMax = Millis(2'000);
  // With more than this to wait, a login is refused.
  static constexpr Micros kWaitMax = Millis(8'000);
  // An address is forgotten after this much time without a failure.
  static constexpr Micros kMemory = Millis(60'000);
  static constexpr size_t kAddressesMax = 10'000;

  // Returns how long a login from `client` (HOST:PORT) must wait for its turn; nullopt: too many wait already.
  std::optional<Micros> take_turn(std::string_view client, MonoTime now);
  void failed(std::string_view client, MonoTime now);
  // For doors that check every login anew. One that has succeeded should not wait for the failures of a neighbour.
  void trust(std::string fingerprint);
  bool trusts(const std::string& fingerprint);

 private:
  struct Address {
    int failures = 0;
    MonoTime last_failure;
    MonoTime next_turn;
  };
  std::string entry_of(std::string_view client) const;

  std::mutex mutex_;
  std::map<std::string, Address> addresses_;  // guarded by mutex_
  std::set<std::string> trusted_;             // guarded by mutex_
};

// The part of a client's address that one person cannot change at will: an IPv4 address, or the /64 network of an IPv6
// address.
std::string network_of(std::string_view client);

}  // namespace flux::server::access
