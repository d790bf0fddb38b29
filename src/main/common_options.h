// Reads the settings that nodes and gateways both have. Each error names its setting.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "api/topology.h"
#include "base/log.h"
#include "env/endpoints.h"
#include "main/resources.h"
#include "main/settings.h"

namespace flux::main {

// Whether connections use TLS, which they do if the setting `flag`, such as "--etcd-ca", has a value.
env::EndpointTls tls_by(const Settings& settings, std::string_view flag);
// HOST:PORT
Result<env::Address> listen_address(const Settings& settings, const std::string& name);
// HOST:PORT,HOST:PORT,...
Result<std::vector<env::Address>> address_list(const Settings& settings, const std::string& name,
                                               env::EndpointTls tls = {});
// NAME,NAME,...
std::vector<std::string> names_in(const Settings& settings, const std::string& name);
// The address at which others reach a door: --advertise-DOOR, or else --listen-DOOR.
Result<env::Address> advertised(const Settings& settings, const std::string& door);

// From --region and --zone.
Result<api::Site> site_of(const Settings& settings);

// From --workers, which may be "auto".
Result<uint64_t> worker_count(const Settings& settings, const Resources& resources);

struct LogOptions {
  log::Level level = log::Level::kInfo;
  log::Format format = log::Format::kText;
};
Result<LogOptions> log_options(const Settings& settings);

}  // namespace flux::main
