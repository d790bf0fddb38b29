// The settings of `fluxkv server`, and their conversion to options.
#pragma once

#include <vector>

#include "discovery/services.h"
#include "main/common_options.h"
#include "main/etcd_options.h"
#include "main/process_options.h"
#include "main/settings.h"

namespace flux::main {

std::vector<Setting> server_settings();

struct ServerOptions {
  ProcessOptions process;
  bool insecure = false;  // see exposure.h
  std::optional<EtcdOptions> etcd;
  std::vector<discovery::Instance> instances;  // to register there
  LogOptions log;
};

// kInvalidArgument says which setting is wrong and which values are allowed.
Result<ServerOptions> server_options(const Settings& settings, const Resources& resources = {});

}  // namespace flux::main
