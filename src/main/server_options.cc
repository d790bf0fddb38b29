#include "main/server_options.h"

#include <fmt/core.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <climits>

#include "base/text.h"
#include "main/live_settings.h"
#include "main/tracing.h"

namespace flux::main {
namespace {

// The listen address of a door that can be disabled; nullopt if it is. Otherwise adds the address at which others reach
// it.
Result<std::optional<env::Address>> optional_door(const Settings& settings, const std::string& door,
                                                  api::Addresses& advertise) {
  if (settings.get("listen-" + door).empty()) {
    if (!settings.given("advertise-" + door)) return std::optional<env::Address>();
    return Status(ErrorCode::kInvalidArgument, fmt::format("--advertise-{0} is given without --listen-{0}", door));
  }
  FLUX_TRY(const env::Address others, advertised(settings, door));
  advertise[door] = others.to_string();
  FLUX_TRY(env::Address address, listen_address(settings, "listen-" + door));
  return std::optional(std::move(address));
}

bool is_node_name(std::string_view name) {
  return !name.empty() && name.size() <= 64 && name.find_first_of(" =,\t\n") == std::string::npos;
}

Result<std::vector<node::Founder>> founders(const Settings& settings) {
  std::vector<node::Founder> out;
  const std::string text = settings.get("initial-cluster");
  for (const std::string_view part : split_list(text)) {
    const size_t equals = part.find('=');
    const std::string_view name = trimmed(part.substr(0, equals));
    if (equals == std::string::npos || !is_node_name(name)) {
      return Status(ErrorCode::kInvalidArgument,
                    fmt::format("--initial-cluster has '{}'; expected NAME=HOST:PORT,NAME=HOST:PORT,...", part));
    }
    Result<env::Address> address = env::parse_endpoint(part.substr(equals + 1), tls_by(settings, "--peer-tls-cert"));
    if (!address.ok()) return address.status().with("--initial-cluster");
    out.push_back({.name = std::string(name), .address = std::move(address).value()});
  }
  return out;
}

// The system ends a process that exceeds its limit. A quarter is left for the allocator's waste, for buffers of
// clients, and for the writes that a follower must apply anyway.
void fit_memory_limit(const Settings& settings, uint64_t limit, node::NodeOptions& node) {
  node.system_memory_bytes_max = limit;
  if (!settings.given("max-memory")) node.memory_bytes_max = limit / 4 * 3;
  if (!settings.given("rocksdb-cache")) node.rocksdb_cache_bytes = std::min(node.rocksdb_cache_bytes.get(), limit / 8);
  node.rocksdb_write_buffer_bytes = std::min(node.rocksdb_write_buffer_bytes, limit / 16);
}

Result<std::vector<std::string>> http_hosts(const Settings& settings) {
  std::vector<std::string> names;
  const std::string given = settings.word("http-hosts");
  for (const std::string_view name : split_list(given)) {
    if (name.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789.-_") != std::string_view::npos) {
      return invalid_argument(
          fmt::format("--http-hosts has '{}'; expected host names without a scheme, port or wildcard", name));
    }
    names.emplace_back(name);
  }
  for (const char* const setting : {"advertise-http", "listen-http"}) {
    if (const auto address = env::Address::parse(settings.word(setting)); address.ok()) names.push_back(address->host);
  }
  std::array<char, HOST_NAME_MAX + 1> machine = {};
  if (::gethostname(machine.data(), HOST_NAME_MAX) == 0) names.push_back(lower(machine.data()));
  return names;
}

Result<server::ReadLevel> default_level(const Settings& settings) {
  const std::string text = settings.word("default-consistency");
  if (text.empty()) return server::ReadLevel();
  Result<server::ReadLevel> level = server::ReadLevel::parse(text);
  if (level.ok() && level->after.empty()) return level;
  return invalid_argument(
      "--default-consistency is none of linearizable, lease, session, bounded=MILLISECONDS and stale");
}

Result<std::optional<api::AddNode>> addition_of(const Settings& settings, const node::NodeOptions& node) {
  if (settings.get("join-as").empty()) return std::optional<api::AddNode>();
  if (settings.get("join").empty()) return invalid_argument("--join-as needs --join");
  constexpr api::NodeRole kRoles[] = {api::NodeRole::kVoter, api::NodeRole::kStandby, api::NodeRole::kReader};
  FLUX_TRY(const size_t role, settings.choice("join-as", {"voter", "standby", "reader"}));
  return std::optional(api::AddNode{node.name, node.advertise_peer.to_string(), node.cores, kRoles[role]});
}

Status read_watching(const Settings& settings, ProcessOptions& process) {
  process.audit_file = settings.get("audit-file");
  const std::optional<Micros> slow = parse_slow_time(settings.get("slowlog-log-slower-than"));
  if (!slow) return invalid_argument("--slowlog-log-slower-than is neither a time like 10ms, nor -1");
  process.slow_after = *slow;
  FLUX_TRY(process.resp_idle_timeout, read_idle_timeout(settings));
  return {};
}

std::vector<Setting> server_rows(ServerOptions& options) {
  using api::CrossGroup;
  using node::EngineKind;
  using node::FsyncMode;
  ProcessOptions& process = options.process;
  node::NodeOptions& node = process.node;
  node.move_bytes_per_second = 16_MiB;  // a node that is no server, as in a test, has no limit
  std::vector<Setting> rows = with_etcd_settings({
      {"name", "NAME", "Name of this node, unique in the cluster", "n1"},
      {"data-dir", "DIR", "Directory for all of the node's data; created if it does not exist", "fluxkv-data"},
      {"listen-peer", "HOST:PORT", "Where other nodes connect", "127.0.0.1:7380"},
      {"listen-resp", "HOST:PORT", "Where Redis clients connect", "127.0.0.1:6379"},
      {"listen-http", "HOST:PORT", "Keys over HTTP, status, metrics and administration", "127.0.0.1:8379"},
      {"listen-wire", "HOST:PORT",
       "Where clients of the wire protocol connect, such as 127.0.0.1:7378; empty: disabled", ""},
      {"listen-grpc", "HOST:PORT", "Where gRPC clients connect; empty: disabled", "127.0.0.1:7379", true},
      {"listen-sentinel", "HOST:PORT",
       "Where the node acts only as a Redis Sentinel, such as 127.0.0.1:26379; empty: disabled", ""},
      {"advertise-peer", "HOST:PORT", "Where other nodes reach this one, if not at --listen-peer", ""},
      {"advertise-resp", "HOST:PORT", "Where clients reach this node, if not at --listen-resp", ""},
      {"advertise-http", "HOST:PORT", "Where operators reach this node, if not at --listen-http", ""},
      {"advertise-wire", "HOST:PORT", "Where wire clients reach this node, if not at --listen-wire", ""},
      {"advertise-grpc", "HOST:PORT", "Where gRPC clients reach this node, if not at --listen-grpc", ""},
      {"advertise-sentinel", "HOST:PORT", "Where clients reach that port, if not at --listen-sentinel", ""},
      {"initial-cluster", "N1=H:P,N2=H:P,...",
       "Names and peer addresses of all nodes of a new cluster, the same on each node; empty: a cluster of one node. "
       "Later: where to find nodes that have moved",
       ""},
      {"join", "HOST:PORT,...",
       "Peer addresses of a running cluster that this node enters, by --join-as or after 'fluxctl node add'", ""},
      {"join-as", "voter|standby|reader",
       "With --join: the node adds itself in this role, unless the cluster knows its name", ""},
      {"password-file", "FILE",
       "File with the first password of the default user; has no effect once the cluster has stored rules for it", ""},
      switch_row("insecure", options.insecure, "Let other machines reach this node without a password or TLS"),
      {"http-hosts", "NAME,...",
       "More host names under which browsers may reach the HTTP port, besides addresses, localhost, the machine's name "
       "and that of --advertise-http",
       "", true},
      {"trusted-gateways", "IP/BITS,...",
       "Gateways that may say where a login comes from, so that failed logins delay only that client", "127.0.0.1,::1",
       true},
      number_row(
          "groups", node.groups, 0, 1'000,
          "Raft groups of a new cluster, over which its keys are spread; 0: one, or with --shards or --resp-cluster "
          "enough to keep every worker of every node busy"),
      number_row("replication", node.replication, 0, 9,
                 "Copies of each key in a new cluster; 0: one on every node, but at most 5"),
      number_row("shards", node.shards, 0, 16'384,
                 "Shards into which the keys of a new cluster are split; 0: 16 per group"),
      choice_row("engine", node.engine, {{"memory", EngineKind::kMemory}, {"rocksdb", EngineKind::kRocksDb}},
                 "Where data is stored: in memory, or on disk in RocksDB"),
      choice_row("fsync", node.fsync,
                 {{"always", FsyncMode::kAlways}, {"everysec", FsyncMode::kEverySecond}, {"no", FsyncMode::kNo}},
                 "When the log is synced to disk; everysec and no may lose acknowledged writes in a power cut"),
      choice_row("read-consistency", node.read_consistency,
                 {{"linearizable", api::Consistency::kLinearizable}, {"lease", api::Consistency::kLease}},
                 "How reads are confirmed; lease is faster and needs clocks that run at nearly the same rate"),
      {"default-consistency", "LEVEL",
       "Consistency of RESP, HTTP and gRPC reads that name none: linearizable, lease, session (RESP only), "
       "bounded=MILLISECONDS or stale; empty: as --read-consistency",
       ""},
      choice_row("cross-group", node.cross_group,
                 {{"split", CrossGroup::kSplit}, {"atomic", CrossGroup::kAtomic}, {"ordered", CrossGroup::kOrdered}},
                 "Requests for keys of several groups: split lets MSET, DEL and MGET work in each group by itself; "
                 "ordered also keeps the order of a pipeline over all groups"),
      {"region", "NAME", "Region of this node; the replicas of a group are spread over regions first", ""},
      {"zone", "NAME", "Zone of this node within its region; replicas are spread over zones next", ""},
      number_row("clock-drift-ppm", node.clock_drift_ppm_max, 1, 200'000,
                 "Lease reads: how much too fast or slow a node's clock may run, in parts per million"),
      {"workers", "N",
       "Number of threads that serve connections and groups; auto: one for each processor that it may use",
       std::to_string(process.workers)},
      {"sync-thread", "yes|no", "Sync the log on a thread of its own, so that reads never wait for the disk",
       process.sync_inline ? "no" : "yes"},
      size_row(
          "max-memory", node.memory_bytes_max, 0,
          "Evict keys of caches, or refuse writes, above this much memory; 0: no limit. If not set, 3/4 of the memory "
          "limit of its cgroup"),
      number_row("max-clients", process.connections_max, 1, 1'000'000,
                 "Limit of open connections at each of the RESP, wire and gRPC ports"),
      idle_timeout_row(),
      {"resp-cluster", "yes|no|never",
       "yes: act as a node of Redis Cluster, and redirect clients to the leader of a key's group (MOVED) instead of "
       "forwarding; never: refuse CLUSTER, so that no client takes the nodes for a Redis Cluster",
       "no"},
      text_row("redis-version", "X.Y.Z", process.redis_version, server::resp::check_redis_version,
               "The release of Redis that INFO and HELLO name; clients choose features by it"),
      text_row("sentinel-name", "NAME", process.sentinel_name, server::resp::check_sentinel_name,
               "The name by which clients of Redis Sentinel ask for their master"),
      {"notify-keyspace-events", "LETTERS",
       "Events of keys that RESP clients can subscribe to, with Redis's letters, such as AKE; empty: none", ""},
      time_row("request-timeout", node.request_timeout.unshared(), Millis(10), Millis(600'000),
               "How long a request waits for a leader or an answer"),
      time_row("heartbeat-interval", node.heartbeat_interval, Millis(1), Millis(60'000),
               "How often a leader sends heartbeats to its followers"),
      time_row("election-timeout", node.election_timeout_min, Millis(10), Millis(600'000),
               "Time without a heartbeat after which followers hold an election: from this to twice as long"),
      size_row("snapshot-log-bytes", node.snapshot_log_bytes.unshared(), 1_MiB,
               "A snapshot is taken after this much new log, or after half the size of the last one; sooner if the log "
               "would take seconds to replay"),
      size_row("log-keep", node.log_keep_bytes.unshared(), 0,
               "The log may grow by this much to keep entries that a backup or an absent standby lacks"),
      size_row("wal-segment-bytes", node.wal_segment_bytes, 0, "Size of a log file, from 64MiB to 1GiB"),
      size_row("rocksdb-cache", node.rocksdb_cache_bytes.unshared(), 0,
               "Memory for recent changes and for the cache of the RocksDB engine. If not set, at most 1/8 of the "
               "memory limit of its cgroup"),
      size_row("move-rate", node.move_bytes_per_second.unshared(), 0,
               "Limit for the shards that move to this node, in bytes per second; 0: no limit"),
      size_row("split-size", node.split_bytes.unshared(), 1_MiB,
               "'fluxctl balance load': a shard of this size is split in two"),
      number_row("split-rate", node.split_operations.unshared(), 50, 1'000'000'000,
                 "'fluxctl balance load': a shard with this many operations per second is split in two"),
      time_row("lost-after", node.lost_after.unshared(), Micros(), Millis(30 * 86'400'000LL),
               "With balance on, the replicas of a node that is silent for this long move to others; 0s: never"),
      {"tls-cert", "FILE", "Certificate for clients, in PEM format; with it, all their ports take TLS only", ""},
      {"tls-key", "FILE", "Private key of --tls-cert", ""},
      {"tls-client-ca", "FILE", "Authority that signs the certificates of clients; clients must then show one", ""},
      {"tls-client-certs", "required|optional", "Whether clients must show a certificate if there is --tls-client-ca",
       "required"},
      {"tls-client-users", "yes|no",
       "A client whose certificate has the name of a user is logged in as that user; needs --tls-client-ca", "no"},
      {"peer-tls-cert", "FILE", "Certificate of this node for the other nodes; with it, nodes take TLS only", ""},
      {"peer-tls-key", "FILE", "Private key of --peer-tls-cert", ""},
      {"peer-tls-ca", "FILE", "Authority that signs the certificates of all nodes", ""},
      {"peer-tls-host-certs", "yes|no",
       "If --peer-tls-cert names no node, every certificate of a server that --peer-tls-ca has signed is that of a "
       "node",
       "no"},
      {"peer-tls-allowed-names", "NAME,...", "A node that connects must have one of these common names; empty: any",
       ""},
      {"peer-tls-allowed-hosts", "NAME,...",
       "A node that connects must have a certificate for one of these hosts; empty: any", ""},
      {"tls-min-version", "1.2|1.3", "Oldest version of TLS at all ports", "1.2"},
      {"tls-max-version", "1.2|1.3", "Newest version of TLS at all ports", "1.3"},
      {"tls-ciphers", "NAME,...",
       "Cipher suites of TLS 1.2 at all ports, by the names of IANA; empty: those with ECDHE and AEAD. TLS 1.3 always "
       "has its three suites, and a list of only those turns TLS 1.2 off",
       ""},
      {"trace-collector", "URL",
       "Where traces of requests are sent (OTLP over HTTP or HTTPS), such as http://127.0.0.1:4318; default: "
       "OTEL_EXPORTER_OTLP_ENDPOINT",
       ""},
      {"slowlog-log-slower-than", "TIME",
       "Requests that take this long enter the slow log; a plain number is microseconds, and -1 ends the log", "10ms"},
      number_row("slowlog-max-len", process.slow_count_max, 0, 100'000, "Number of requests that the slow log keeps"),
      {"audit-file", "FILE", "File to which the audit stream is appended as lines of JSON, besides the log", ""},
      {"log-level", "debug|info|warn|error", "Least severe messages that are logged, to standard error", "info"},
      {"log-format", "text|json", "Format of log messages", "text"},
      {"config", "FILE", "YAML file with any of these settings, such as 'data-dir: /var/lib/fluxkv'", ""},
  });
  return with_etcd_door_settings(std::move(rows), process.etcd_doors);
}

}  // namespace

std::vector<Setting> server_settings() {
  ServerOptions defaults;
  return without_members(server_rows(defaults));
}

Result<ServerOptions> server_options(const Settings& settings, const Resources& resources) {
  ServerOptions options;
  FLUX_RETURN_IF_ERROR(store_rows(server_rows(options), settings));
  node::NodeOptions& node = options.process.node;
  node.name = settings.get("name");
  if (!is_node_name(node.name)) {
    return Status(ErrorCode::kInvalidArgument, "--name is empty, over 64 characters or has spaces, '=' or ','");
  }
  node.data_dir = settings.get("data-dir");
  if (node.data_dir.empty()) return Status(ErrorCode::kInvalidArgument, "--data-dir is empty");
  FLUX_TRY(node.listen_peer, listen_address(settings, "listen-peer"));
  FLUX_TRY(options.process.listen_resp, listen_address(settings, "listen-resp"));
  FLUX_TRY(options.process.listen_http, listen_address(settings, "listen-http"));
  FLUX_TRY(node.advertise_peer, advertised(settings, "peer"));
  FLUX_TRY(const env::Address resp, advertised(settings, "resp"));
  FLUX_TRY(const env::Address http, advertised(settings, "http"));
  node.advertise = {{"resp", resp.to_string()}, {"http", http.to_string()}};
  FLUX_TRY(options.process.listen_wire, optional_door(settings, "wire", node.advertise));
  FLUX_TRY(options.process.listen_grpc, optional_door(settings, "grpc", node.advertise));
  FLUX_TRY(options.process.listen_sentinel, optional_door(settings, "sentinel", node.advertise));
  options.process.needs_grpc = settings.given("listen-grpc") || settings.given("advertise-grpc");
  FLUX_RETURN_IF_ERROR(read_etcd_doors(settings, options.insecure, options.process.etcd_doors, node.advertise));
  FLUX_TRY(options.etcd, etcd_options(settings));
  if (options.process.listen_grpc) {
    options.instances.push_back({std::string(discovery::kNodeGrpcService), node.name, node.advertise["grpc"]});
  }
  if (options.process.listen_wire) {
    options.instances.push_back({std::string(discovery::kNodeWireService), node.name, node.advertise["wire"]});
  }
  FLUX_TRY(node.initial_cluster, founders(settings));
  FLUX_TRY(options.process.join, address_list(settings, "join", tls_by(settings, "--peer-tls-cert")));
  const std::string gateways = settings.get("trusted-gateways");
  for (const std::string_view text : split_list(gateways)) {
    const Result<server::access::Subnet> subnet = server::access::Subnet::parse(std::string(text));
    if (!subnet.ok()) return subnet.status().with("--trusted-gateways");
    options.process.gateways.push_back(*subnet);
  }
  if (!node.initial_cluster.empty() && !options.process.join.empty()) {
    return Status(ErrorCode::kInvalidArgument,
                  "--initial-cluster starts a new cluster and --join enters a running one; give only one of them");
  }
  options.process.password_file = settings.get("password-file");
  FLUX_TRY(options.process.workers, worker_count(settings, resources));
  node.cores = static_cast<uint32_t>(options.process.workers);
  FLUX_TRY(options.process.addition, addition_of(settings, node));
  FLUX_TRY(const bool sync_thread, settings.boolean("sync-thread"));
  options.process.sync_inline = !sync_thread;
  FLUX_TRY(options.process.default_level, default_level(settings));
  FLUX_TRY(options.process.http_hosts, http_hosts(settings));
  FLUX_TRY(node.site, site_of(settings));
  options.process.hides_cluster = settings.word("resp-cluster") == "never";
  const std::optional<bool> redirects = parse_switch(settings.get("resp-cluster"));
  if (!redirects && !options.process.hides_cluster)
    return invalid_argument("--resp-cluster must be yes or no, or never");
  options.process.resp_cluster = redirects.value_or(false);
  if (options.process.resp_cluster && options.process.listen_sentinel)
    return invalid_argument(
        "--listen-sentinel does not go with --resp-cluster yes: clients of Sentinel follow no redirection");
  node.spreads_keys = options.process.resp_cluster;
  const Result<server::resp::EventClasses> events =
      server::resp::parse_event_classes(settings.get("notify-keyspace-events"));
  if (!events.ok()) return events.status().with("--notify-keyspace-events");
  options.process.event_classes = *events;
  node.election_timeout_max = node.election_timeout_min * 2;
  if (node.election_timeout_min < node.heartbeat_interval * 3) {
    return Status(ErrorCode::kInvalidArgument,
                  "--election-timeout is less than three times --heartbeat-interval: one late heartbeat would cause an "
                  "election");
  }
  if (node.wal_segment_bytes < 64_MiB || node.wal_segment_bytes > 1_GiB || node.wal_segment_bytes % 4096 != 0) {
    return Status(
        ErrorCode::kInvalidArgument,
        "--wal-segment-bytes is not a multiple of 4KiB from 64MiB to 1GiB (a segment must hold the largest entry)");
  }
  if (resources.memory_bytes) fit_memory_limit(settings, *resources.memory_bytes, node);
  FLUX_TRY(options.process.tls, tls_options(settings));
  FLUX_TRY(options.process.tls.etcd, etcd_door_tls(settings));
  FLUX_TRY(options.process.traces, trace_options(settings, "fluxkv"));
  for (const Setting& setting : settings.known()) options.process.settings[setting.name] = settings.shown(setting.name);
  FLUX_TRY(options.log, log_options(settings));
  FLUX_RETURN_IF_ERROR(read_watching(settings, options.process));
  return options;
}

}  // namespace flux::main
