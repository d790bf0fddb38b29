// The settings of `fluxkv gateway`.
#pragma once

#include <optional>
#include <vector>

#include "client/blocking/client_network.h"
#include "gateway/worker.h"
#include "main/certificates.h"
#include "main/common_options.h"
#include "main/etcd_options.h"
#include "observe/tracer_options.h"
#include "server/resp/cluster/sentinel.h"
#include "server/resp/version.h"

namespace flux::main {

struct GatewayOptions {
  gateway::Options gateway;
  env::Address listen_http;
  std::optional<env::Address> listen_resp;
  std::string sentinel_name{server::resp::kDefaultSentinelName};
  std::string redis_version{server::resp::kRedisVersion};
  size_t workers = 1;
  std::optional<uint64_t> container_bytes;
  size_t connections_max = 20'000;  // of each door
  Micros idle_timeout = Millis(75'000);
  Micros resp_idle_timeout{0};
  Micros drain_delay = Millis(5'000);
  TlsOptions tls;                                     // for clients
  client::TlsFiles cluster_tls;                       // for the connections to nodes
  std::string upstream_ca;                            // for the connections to other gRPC services; empty: no TLS
  std::shared_ptr<const upstream::Schema> proto_set;  // may be null
  std::optional<EtcdOptions> etcd;
  env::Address advertise_http;  // only with `etcd`
  std::optional<observe::TracerOptions> traces;
  LogOptions log;
  std::string audit_file;
};

std::vector<Setting> gateway_settings();
// kInvalidArgument names the setting that is wrong, and what is allowed.
Result<GatewayOptions> gateway_options(const Settings& settings, const Resources& resources = {});

}  // namespace flux::main
