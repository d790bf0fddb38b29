// The settings of the doors for etcd's API. Those in etcd_options.h are for FluxKV as a client of an etcd.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "api/cluster.h"
#include "main/settings.h"
#include "server/etcd/options.h"
#include "tls/context.h"

namespace flux::main {

struct EtcdDoors {
  struct Door {
    env::Address address;
    std::string keyspace;
    bool has_tls = false;
  };
  std::vector<Door> doors;
  std::vector<Door> pages;                 // for the health and metrics; each has the store of some door
  std::map<std::string, Door> advertised;  // by store
  server::etcd::Tuning tuning;
  bool trusts_network = true;  // see server::etcd::DoorOptions
};

// The keyspace of a store that is named with or without its prefix. kInvalidArgument says what a name may have.
Result<std::string> keyspace_of_store(std::string_view name);

// Returns the settings of a server, followed by those of these doors. Some rows are bound to `options`.
std::vector<Setting> with_etcd_door_settings(std::vector<Setting> settings, EtcdDoors& options);
// nullopt: plain connections.
Result<std::optional<tls::ContextOptions>> etcd_door_tls(const Settings& settings);
// Reads the other settings, and adds the addresses at which clients reach the doors.
Status read_etcd_doors(const Settings& settings, bool is_insecure, EtcdDoors& options, api::Addresses& advertise);

}  // namespace flux::main
