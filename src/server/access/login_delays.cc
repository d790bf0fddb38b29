#include "server/access/login_delays.h"

#include <arpa/inet.h>

#include <algorithm>
#include <array>

namespace flux::server::access {

std::string network_of(std::string_view client) {
  std::string host(client.substr(0, client.rfind(':')));
  if (host.starts_with('[') && host.ends_with(']')) host = host.substr(1, host.size() - 2);
  std::array<char, 16> bytes{};
  constexpr size_t kNetworkBytes = 8;
  constexpr std::string_view kIpv4("\0\0\0\0\0\0\0\0\0\0\xff\xff", 12);
  if (inet_pton(AF_INET6, host.c_str(), bytes.data()) != 1) return host;
  const std::string_view all(bytes.data(), bytes.size());
  return std::string(all.starts_with(kIpv4) ? all : all.substr(0, kNetworkBytes));
}

// While there are too many addresses, the unknown ones share an entry.
std::string LoginDelays::entry_of(std::string_view client) const {
  std::string network = network_of(client);
  return addresses_.size() < kAddressesMax || addresses_.contains(network) ? network : "others";
}

std::optional<Micros> LoginDelays::take_turn(std::string_view client, MonoTime now) {
  const std::lock_guard lock(mutex_);
  const auto found = addresses_.find(entry_of(client));
  if (found == addresses_.end()) return Micros();
  Address& address = found->second;
  if (now >= address.last_failure + kMemory) {
    addresses_.erase(found);
    return Micros();
  }
  if (address.failures < kFreeFailures) return Micros();
  const Micros delay = std::min(kDelayMax, kDelayMin * (1 << std::min(address.failures - kFreeFailures, 10)));
  const MonoTime turn = std::max(now, address.next_turn) + delay;
  if (turn > now + kWaitMax) return std::nullopt;
  address.next_turn = turn;
  return turn - now;
}

void LoginDelays::failed(std::string_view client, MonoTime now) {
  const std::lock_guard lock(mutex_);
  if (addresses_.size() >= kAddressesMax) {
    std::erase_if(addresses_, [&](const auto& each) { return now >= each.second.last_failure + kMemory; });
  }
  Address& address = addresses_[entry_of(client)];
  ++address.failures;
  address.last_failure = now;
}

void LoginDelays::trust(std::string fingerprint) {
  const std::lock_guard lock(mutex_);
  if (trusted_.size() >= kAddressesMax) trusted_.clear();
  trusted_.insert(std::move(fingerprint));
}

bool LoginDelays::trusts(const std::string& fingerprint) {
  const std::lock_guard lock(mutex_);
  return trusted_.contains(fingerprint);
}

}  // namespace flux::server::access
