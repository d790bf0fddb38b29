#include "main/gateway_options.h"

#include <algorithm>

#include "env/posix/posix_fs.h"
#include "main/exposure.h"
#include "main/live_settings.h"
#include "main/password.h"
#include "main/server_options.h"
#include "main/tracing.h"

namespace flux::main {
namespace {

Result<gateway::Rate> rate_of(const Settings& settings, const std::string& rate, const std::string& burst) {
  constexpr uint64_t kMost = 100'000'000;
  FLUX_TRY(const uint64_t per_second, settings.number(rate, 0, kMost));
  FLUX_TRY(const uint64_t at_once, settings.number(burst, 0, kMost));
  if (per_second == 0 && at_once != 0) return invalid_argument(fmt::format("--{} is given without --{}", burst, rate));
  return gateway::Rate{.per_second = per_second, .burst = at_once != 0 ? at_once : 2 * per_second};
}

Result<client::ClientOptions> client_options(const Settings& settings) {
  client::ClientOptions options;
  options.name = settings.get("name");
  if (options.name.empty() || options.name.size() > 64)
    return invalid_argument("--name is empty or over 64 characters");
  const bool has_etcd = !settings.get("etcd").empty();
  if (settings.given("endpoints") || !has_etcd) {
    FLUX_TRY(options.endpoints, address_list(settings, "endpoints", tls_by(settings, "--cluster-tls-ca")));
  }
  if (options.endpoints.empty() && !has_etcd) return invalid_argument("--endpoints is empty");
  options.user = settings.get("user");
  if (const std::string file = settings.get("password-file"); !file.empty()) {
    FLUX_TRY(options.password, read_password(file, ""));
  } else if (settings.given("user")) {
    return invalid_argument("--user is given without --password-file");
  }
  FLUX_TRY(options.request_timeout, settings.duration("timeout", Millis(10), Millis(600'000)));
  if (!settings.given("timeout")) options.patience = Millis(120'000);
  options.request_bytes_max = 256_MiB;
  FLUX_TRY(options.site, site_of(settings));
  return options;
}

// NAME=HOST:PORT,HOST:PORT,NAME=HOST:PORT,...
Result<discovery::Services> fixed_upstreams(const Settings& settings) {
  discovery::Services services;
  std::string name;
  const std::string text = settings.get("upstream");
  for (const std::string_view part : split_list(text)) {
    const size_t equals = part.find('=');
    if (equals != std::string::npos) name = trimmed(part.substr(0, equals));
    if (name.empty()) return invalid_argument(fmt::format("--upstream has '{}'; expected NAME=HOST:PORT", part));
    if (discovery::is_own_service(name))
      return invalid_argument(fmt::format("--upstream: the name {} is reserved", name));
    const Result<env::Address> address =
        env::parse_endpoint(part.substr(equals + 1), tls_by(settings, "--upstream-ca"));
    if (!address.ok()) return address.status().with("--upstream");
    services[name].push_back(*address);
  }
  return services;
}

Result<std::shared_ptr<const upstream::Schema>> read_proto_set(const std::string& path) {
  if (path.empty()) return std::shared_ptr<const upstream::Schema>();
  env::PosixFs fs;
  const Result<std::string> bytes = env::read_file(fs, path, upstream::Schema::kBytesMax);
  const auto schema = bytes.ok() ? upstream::Schema::parse(*bytes) : bytes.status();
  return schema.ok() ? schema : schema.status().with("--proto-set");
}

std::vector<Setting> gateway_rows(GatewayOptions& options) {
  std::vector<Setting> all = {
      {"endpoints", "HOST:PORT,...", "--listen-wire of some nodes; the gateway learns the others from them",
       "127.0.0.1:7370,127.0.0.1:7378"},
      {"listen-http", "HOST:PORT", "Where HTTP clients connect", "127.0.0.1:8080"},
      {"listen-resp", "HOST:PORT", "Where Redis clients connect; empty: disabled", ""},
      text_row("redis-version", "X.Y.Z", options.redis_version, server::resp::check_redis_version,
               "The release of Redis that INFO and HELLO name; clients choose features by it"),
      text_row("sentinel-name", "NAME", options.sentinel_name, server::resp::check_sentinel_name,
               "The name by which clients of Redis Sentinel ask for their master"),
      {"name", "NAME", "Name of this gateway in logs and traces", "gateway", true},
      {"user", "NAME", "The gateway's own user, if the cluster needs a login; it needs no rights", "default", true},
      {"password-file", "FILE", "File with the password of --user", ""},
      {"insecure", "yes|no", "Let other machines reach this gateway without a password or TLS", "no"},
      {"region", "NAME", "Region of this gateway; weak reads go to a replica there", ""},
      {"zone", "NAME", "Zone of this gateway within its region; weak reads go to a replica there", ""},
      {"workers", "N", "Number of threads that serve connections; auto: one for each processor that it may use",
       std::to_string(options.workers)},
      number_row("max-clients", options.connections_max, 1, 1'000'000, "Limit of open connections at each port"),
      {"timeout", "TIME",
       "How long a request waits for its answer. Unless this is given, one that has reached a node waits for the node",
       "3s"},
      time_row("idle-timeout", options.idle_timeout, Millis(1'000), Millis(3'600'000),
               "How long an HTTP connection stays open between two requests"),
      idle_timeout_row(),
      time_row("drain-delay", options.drain_delay, Micros(), Millis(600'000),
               "After SIGTERM, how long the gateway serves on while /readyz fails"),
      {"rate", "N", "Limit of requests per second; 0: none", "0"},
      {"burst", "N", "Requests that --rate allows at once; 0: those of two seconds", "0"},
      switch_row("rate-shared", options.gateway.is_rate_shared,
                 "--rate holds for all gateways of the cluster together"),
      {"rate-user", "N", "Limit of requests per second for each user; 0: none", "0"},
      {"burst-user", "N", "Requests that --rate-user allows at once; 0: those of two seconds", "0"},
      size_row("cache-bytes", options.gateway.cache_bytes, 0,
               "Memory for the values of reads that allow an age; 0: no cache"),
      {"cluster-tls-ca", "FILE", "Authority that signs the nodes' certificates; with it, connections to nodes use TLS",
       ""},
      {"cluster-tls-cert", "FILE", "Certificate for nodes that want one from their clients", ""},
      {"cluster-tls-key", "FILE", "Private key of --cluster-tls-cert", ""},
      {"upstream", "NAME=H:P,H:P,...", "gRPC services for /rpc, besides those in etcd; each NAME= begins another one",
       ""},
      {"upstream-ca", "FILE", "Authority that signs the certificates of gRPC services; with it, /rpc uses TLS", ""},
      {"proto-set", "FILE", "Descriptors of gRPC services that have no reflection, from protoc", ""},
      {"advertise-http", "HOST:PORT", "The address to register in etcd, if not --listen-http", ""},
      {"trace-percent", "N", "Of 100 HTTP requests without a trace, how many begin one if there is a collector", "100"},
      {"config", "FILE", "YAML file with any of these settings, such as 'rate: 1000'", ""},
  };
  constexpr std::string_view kAsOnNodes[] = {"tls-cert",        "tls-key",    "tls-client-ca", "tls-client-certs",
                                             "trace-collector", "audit-file", "log-level",     "log-format"};
  for (Setting& each : server_settings()) {
    if (std::ranges::count(kAsOnNodes, each.name) > 0) all.push_back(std::move(each));
  }
  return with_etcd_settings(std::move(all));
}

}  // namespace

std::vector<Setting> gateway_settings() {
  GatewayOptions defaults;
  return without_members(gateway_rows(defaults));
}

Result<GatewayOptions> gateway_options(const Settings& settings, const Resources& resources) {
  GatewayOptions options;
  FLUX_RETURN_IF_ERROR(store_rows(gateway_rows(options), settings));
  gateway::Options& gateway = options.gateway;
  FLUX_TRY(gateway.client, client_options(settings));
  FLUX_TRY(gateway.rate, rate_of(settings, "rate", "burst"));
  FLUX_TRY(gateway.user_rate, rate_of(settings, "rate-user", "burst-user"));
  if (gateway.is_rate_shared && gateway.rate.per_second == 0) {
    return invalid_argument("--rate-shared is given without --rate");
  }
  FLUX_TRY(options.workers, worker_count(settings, resources));
  options.container_bytes = resources.memory_bytes;
  FLUX_TRY(options.tls.clients, client_tls_options(settings));
  options.cluster_tls = {.ca = settings.get("cluster-tls-ca"),
                         .certificate = settings.get("cluster-tls-cert"),
                         .key = settings.get("cluster-tls-key")};
  FLUX_TRY(gateway.upstreams, fixed_upstreams(settings));
  options.upstream_ca = settings.get("upstream-ca");
  FLUX_TRY(options.proto_set, read_proto_set(settings.get("proto-set")));
  FLUX_TRY(options.etcd, etcd_options(settings));
  if (options.etcd) {
    FLUX_TRY(options.advertise_http, advertised(settings, "http"));
  }
  FLUX_TRY(options.log, log_options(settings));
  options.audit_file = settings.get("audit-file");
  FLUX_TRY(options.traces, trace_options(settings, "fluxkv-gateway"));
  FLUX_TRY(const uint64_t trace_percent, settings.number("trace-percent", 0, 100));
  if (options.traces) gateway.trace_percent = trace_percent;
  FLUX_TRY(options.listen_http, listen_address(settings, "listen-http"));
  FLUX_TRY(options.resp_idle_timeout, read_idle_timeout(settings));
  if (!settings.get("listen-resp").empty()) {
    FLUX_TRY(options.listen_resp, listen_address(settings, "listen-resp"));
  }
  FLUX_TRY(const bool is_insecure, settings.boolean("insecure"));
  if (is_insecure) return options;
  FLUX_RETURN_IF_ERROR(
      check_exposure({options.listen_http, options.listen_resp.value_or(options.listen_http)},
                     {.has_tls = options.tls.any(), .has_password = !gateway.client.password.empty()}));
  return options;
}

}  // namespace flux::main
