// Services in etcd. The key /services/SERVICE/INSTANCE has the address of one instance.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "env/net.h"

namespace flux::discovery {

inline constexpr std::string_view kServicesPrefix = "/services/";

inline constexpr std::string_view kNodeGrpcService = "flux-kv";
inline constexpr std::string_view kNodeWireService = "flux-kv-wire";
inline constexpr std::string_view kGatewayService = "flux-gateway";  // HTTP

inline bool is_own_service(std::string_view name) {
  return name == kNodeGrpcService || name == kNodeWireService || name == kGatewayService;
}

// Whether a node or a gateway has registered this key.
inline bool is_own_key(std::string_view key) {
  if (!key.starts_with(kServicesPrefix)) return false;
  key.remove_prefix(kServicesPrefix.size());
  return is_own_service(key.substr(0, key.find('/')));
}

// The addresses of the instances, by the name of their service.
using Services = std::map<std::string, std::vector<env::Address>, std::less<>>;

struct Instance {
  std::string service;
  std::string name;
  std::string address;  // HOST:PORT

  std::string key() const { return std::string(kServicesPrefix) + service + "/" + name; }
};

}  // namespace flux::discovery
