#include "main/etcd_flag_table.h"

#include <algorithm>

namespace flux::main {
namespace {

using enum EtcdFlag::Kind;

constexpr std::string_view kNoBolt = "it tunes bbolt, which FluxKV does not have";
constexpr std::string_view kByBytes = "FluxKV takes snapshots and frees its log by size; see --snapshot-log-bytes";
constexpr std::string_view kAlways = "FluxKV always does so";
constexpr std::string_view kScrubs = "FluxKV compares its replicas by itself; see 'fluxctl scrub'";
constexpr std::string_view kInPieces = "history is freed in small pieces between the writes";
constexpr std::string_view kByHeartbeats = "links between nodes watch themselves";
constexpr std::string_view kByTcp = "the keepalive of TCP finds clients that are gone";
constexpr std::string_view kToStderr = "the log goes to standard error, with one level";
constexpr std::string_view kNoTraces = "calls of etcd's API are not traced; /metrics has their times";
constexpr std::string_view kNoV2 = "FluxKV has no API v2, whose clients get the status 404";
constexpr std::string_view kNoDowngrade = "releases of FluxKV change by 'fluxctl upgrade'";
constexpr std::string_view kOnlyWithOther = "it belongs to a flag that is refused";
constexpr std::string_view kNoDiscovery = "name the members in --initial-cluster";
constexpr std::string_view kMakeCertificates = "make certificates, for example with 'fluxctl cert create'";
constexpr std::string_view kListsInCaFile = "append the list, in PEM format, to the file of the trusted authorities";
constexpr std::string_view kOneCertificate = "give one certificate that allows both serverAuth and clientAuth";

constexpr EtcdFlag kFlags[] = {
    {"name", kRenamed, "name"},
    {"data-dir", kRenamed, "data-dir"},
    {"advertise-client-urls", kRenamed, "advertise-etcd"},
    {"listen-metrics-urls", kRenamed, "listen-etcd-metrics"},
    {"cert-file", kRenamed, "etcd-door-cert"},
    {"key-file", kRenamed, "etcd-door-key"},
    {"trusted-ca-file", kRenamed, "etcd-door-ca"},
    {"client-cert-allowed-cn", kRenamed, "etcd-door-cert-names"},  // etcd has it only in its file
    {"client-cert-allowed-hostname", kRenamed, "etcd-door-cert-hosts"},
    {"peer-cert-file", kRenamed, "peer-tls-cert"},
    {"peer-key-file", kRenamed, "peer-tls-key"},
    {"peer-trusted-ca-file", kRenamed, "peer-tls-ca"},
    {"peer-cert-allowed-cn", kRenamed, "peer-tls-allowed-names"},
    {"peer-cert-allowed-hostname", kRenamed, "peer-tls-allowed-hosts"},
    {"cipher-suites", kRenamed, "tls-ciphers"},
    {"tls-min-version", kRenamed, "tls-min-version"},
    {"tls-max-version", kRenamed, "tls-max-version"},
    {"host-whitelist", kRenamed, "etcd-door-hosts"},
    {"enable-grpc-gateway", kRenamed, "etcd-door-json"},
    {"max-request-bytes", kRenamed, "etcd-max-request"},
    {"max-txn-ops", kRenamed, "etcd-max-txn-ops"},
    {"max-concurrent-streams", kRenamed, "etcd-max-streams"},
    {"grpc-keepalive-min-time", kRenamed, "etcd-ping-interval"},
    {"bcrypt-cost", kRenamed, "etcd-bcrypt-cost"},
    {"watch-progress-notify-interval", kRenamed, "etcd-progress-interval"},
    {"experimental-watch-progress-notify-interval", kRenamed, "etcd-progress-interval"},

    {"config-file", kTranslated},
    {"listen-client-urls", kTranslated},
    {"listen-client-http-urls", kTranslated},
    {"listen-peer-urls", kTranslated},
    {"initial-advertise-peer-urls", kTranslated},
    {"initial-cluster", kTranslated},
    {"initial-cluster-state", kTranslated},
    {"client-cert-auth", kTranslated},
    {"quota-backend-bytes", kTranslated},
    {"auto-compaction-mode", kTranslated},
    {"auto-compaction-retention", kTranslated},
    {"heartbeat-interval", kTranslated},
    {"election-timeout", kTranslated},
    {"auth-token", kTranslated},
    {"auth-token-ttl", kTranslated},
    {"log-level", kTranslated},
    {"log-format", kTranslated},

    {"backend-batch-interval", kHarmless, kNoBolt},
    {"backend-batch-limit", kHarmless, kNoBolt},
    {"backend-bbolt-freelist-type", kHarmless, kNoBolt},
    {"bootstrap-defrag-threshold-megabytes", kHarmless, kNoBolt},
    {"memory-mlock", kHarmless, kNoBolt},
    {"experimental-stop-grpc-service-on-defrag", kHarmless, kNoBolt},
    {"experimental-txn-mode-write-with-shared-buffer", kHarmless, kNoBolt},
    {"snapshot-count", kHarmless, kByBytes},
    {"snapshot-catchup-entries", kHarmless, kByBytes},
    {"max-snapshots", kHarmless, kByBytes},
    {"max-wals", kHarmless, kByBytes},
    {"pre-vote", kHarmless, kAlways},
    {"strict-reconfig-check", kHarmless, "no change of members takes the quorum away"},
    {"peer-client-cert-auth", kHarmless, kAlways},
    {"peer-skip-client-san-verification", kHarmless, kAlways},
    {"socket-reuse-address", kHarmless, kAlways},
    {"experimental-enable-lease-checkpoint", kHarmless, kAlways},
    {"experimental-enable-lease-checkpoint-persist", kHarmless, kAlways},
    {"metrics", kHarmless, "/metrics always has the histograms"},
    {"initial-election-tick-advance", kHarmless, "it only hastens the first election"},
    {"initial-cluster-token", kHarmless,
     "nodes know each other's data directories, and refuse those of another cluster"},
    {"max-learners", kHarmless, "learners do not slow the voters down"},
    {"socket-reuse-port", kHarmless, "a port that is in use fails the start"},
    {"unsafe-no-fsync", kHarmless, "writes stay durable; see --fsync"},
    {"feature-gates", kHarmless, "the gates of etcd 3.6 turn on checks and tunings that are listed here"},
    {"experimental-initial-corrupt-check", kHarmless, kScrubs},
    {"experimental-compact-hash-check-enabled", kHarmless, kScrubs},
    {"compact-hash-check-time", kHarmless, kScrubs},
    {"corrupt-check-time", kHarmless, kScrubs},
    {"compaction-batch-limit", kHarmless, kInPieces},
    {"compaction-sleep-interval", kHarmless, kInPieces},
    {"raft-read-timeout", kHarmless, kByHeartbeats},
    {"raft-write-timeout", kHarmless, kByHeartbeats},
    {"grpc-keepalive-interval", kHarmless, kByTcp},
    {"grpc-keepalive-timeout", kHarmless, kByTcp},
    {"logger", kHarmless, kToStderr},
    {"debug", kHarmless, kToStderr},
    {"log-package-levels", kHarmless, kToStderr},
    {"enable-log-rotation", kHarmless, kToStderr},
    {"log-rotation-config-json", kHarmless, kToStderr},
    {"warning-apply-duration", kHarmless, "'fluxctl doctor' names what holds a node up"},
    {"warning-unary-request-duration", kHarmless, "/metrics has the times of calls"},
    {"enable-pprof", kHarmless, "FluxKV is no program of Go, so /debug/pprof is not served"},
    {"enable-distributed-tracing", kHarmless, kNoTraces},
    {"distributed-tracing-address", kHarmless, kNoTraces},
    {"distributed-tracing-instance-id", kHarmless, kNoTraces},
    {"distributed-tracing-sampling-rate", kHarmless, kNoTraces},
    {"distributed-tracing-service-name", kHarmless, kNoTraces},
    {"enable-v2", kHarmless, kNoV2},
    {"experimental-enable-v2v3", kHarmless, kNoV2},
    {"v2-deprecation", kHarmless, kNoV2},
    {"downgrade-check-time", kHarmless, kNoDowngrade},
    {"next-cluster-version-compatible", kHarmless, kNoDowngrade},
    {"client-cert-file", kHarmless, "the port for clients calls nobody"},
    {"client-key-file", kHarmless, "the port for clients calls nobody"},
    {"self-signed-cert-validity", kHarmless, kOnlyWithOther},
    {"discovery-cacert", kHarmless, kOnlyWithOther},
    {"discovery-cert", kHarmless, kOnlyWithOther},
    {"discovery-dial-timeout", kHarmless, kOnlyWithOther},
    {"discovery-fallback", kHarmless, kOnlyWithOther},
    {"discovery-insecure-skip-tls-verify", kHarmless, kOnlyWithOther},
    {"discovery-insecure-transport", kHarmless, kOnlyWithOther},
    {"discovery-keepalive-time", kHarmless, kOnlyWithOther},
    {"discovery-keepalive-timeout", kHarmless, kOnlyWithOther},
    {"discovery-key", kHarmless, kOnlyWithOther},
    {"discovery-password", kHarmless, kOnlyWithOther},
    {"discovery-proxy", kHarmless, kOnlyWithOther},
    {"discovery-request-timeout", kHarmless, kOnlyWithOther},
    {"discovery-srv-name", kHarmless, kOnlyWithOther},
    {"discovery-user", kHarmless, kOnlyWithOther},
    {"proxy-dial-timeout", kHarmless, kOnlyWithOther},
    {"proxy-failure-wait", kHarmless, kOnlyWithOther},
    {"proxy-read-timeout", kHarmless, kOnlyWithOther},
    {"proxy-refresh-interval", kHarmless, kOnlyWithOther},
    {"proxy-write-timeout", kHarmless, kOnlyWithOther},

    {"auto-tls", kRefused, kMakeCertificates},
    {"peer-auto-tls", kRefused, kMakeCertificates},
    {"client-crl-file", kRefused, kListsInCaFile},
    {"peer-crl-file", kRefused, kListsInCaFile},
    {"force-new-cluster", kRefused, "run 'fluxctl recover'"},
    {"wal-dir", kRefused, "the log lies in --data-dir; put that on the fast disk"},
    {"discovery", kRefusedAtFirst, kNoDiscovery},
    {"discovery-endpoints", kRefusedAtFirst, kNoDiscovery},
    {"discovery-srv", kRefusedAtFirst, kNoDiscovery},
    {"discovery-token", kRefusedAtFirst, kNoDiscovery},
    {"proxy", kRefusedAtFirst, "let clients call the members", "off"},
    {"cors", kRefusedAtFirst, "web pages may not call this API; put a proxy before it", "*"},
    {"peer-client-cert-file", kRefusedAtFirst, kOneCertificate},
    {"peer-client-key-file", kRefusedAtFirst, kOneCertificate},
    {"log-output", kRefusedAtFirst, "redirect standard error", "default,stderr,stdout"},
    {"log-outputs", kRefusedAtFirst, "redirect standard error", "default,stderr,stdout,systemd/journal"},
};

std::string_view graduated(std::string_view name) {
  constexpr std::string_view kExperimental = "experimental-";
  return name.starts_with(kExperimental) ? name.substr(kExperimental.size()) : name;
}

}  // namespace

std::span<const EtcdFlag> etcd_flag_table() { return kFlags; }

const EtcdFlag* find_etcd_flag(std::string_view name) {
  const auto* const found = std::ranges::find_if(kFlags, [&](const EtcdFlag& each) {
    return each.name == name || (each.kind == kHarmless && graduated(each.name) == graduated(name));
  });
  return found != std::end(kFlags) ? found : nullptr;
}

}  // namespace flux::main
