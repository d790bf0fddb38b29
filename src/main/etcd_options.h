// The settings --etcd*, which `fluxkv server` and `fluxkv gateway` share.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "discovery/etcd_client.h"
#include "main/settings.h"
#include "tls/context.h"

namespace flux::main {

struct EtcdOptions {
  discovery::EtcdConfig config;
  tls::ContextOptions tls;  // without authorities: no TLS
};

// Returns the settings of a program, followed by those for etcd.
std::vector<Setting> with_etcd_settings(std::vector<Setting> settings);

// Also reads the password file. nullopt: there is no --etcd. kInvalidArgument names the setting that is wrong.
Result<std::optional<EtcdOptions>> etcd_options(const Settings& settings);

}  // namespace flux::main
