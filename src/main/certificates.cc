#include "main/certificates.h"

#include <fmt/core.h>
#include <pthread.h>

#include <chrono>
#include <ctime>

#include "base/values.h"
#include "main/common_options.h"
#include "server/http/metrics.h"

namespace flux::main {
namespace {

constexpr std::chrono::seconds kLookEvery(3);
constexpr std::chrono::hours kWarnEvery(24);

tls::PemFile file(const Settings& settings, const std::string& name) {
  return {.path = settings.get(name), .setting = "--" + name};
}

// All of these settings are given, or none. Returns whether they are.
Result<bool> given_together(const Settings& settings, const std::vector<std::string>& names) {
  std::string given, missing;
  for (const std::string& name : names) (settings.get(name).empty() ? missing : given) = name;
  if (given.empty() || missing.empty()) return !given.empty();
  return Status(ErrorCode::kInvalidArgument, fmt::format("--{} is given without --{}", given, missing));
}

}  // namespace

Result<std::optional<tls::ContextOptions>> client_tls_options(const Settings& settings) {
  FLUX_TRY(const bool is_on, given_together(settings, {"tls-cert", "tls-key"}));
  const bool has_client_ca = !settings.get("tls-client-ca").empty();
  if (has_client_ca && !is_on) return invalid_argument("--tls-client-ca is given without --tls-cert");
  if (settings.given("tls-client-certs") && !has_client_ca) {
    return invalid_argument("--tls-client-certs is given without --tls-client-ca");
  }
  const std::string demand = settings.word("tls-client-certs");
  if (demand != "required" && demand != "optional") {
    return invalid_argument(fmt::format("--tls-client-certs is '{}'; expected required or optional", demand));
  }
  if (!is_on) return std::optional<tls::ContextOptions>();
  tls::ContextOptions options{.certificate = file(settings, "tls-cert"),
                              .key = file(settings, "tls-key"),
                              .authorities = file(settings, "tls-client-ca")};
  if (has_client_ca) {
    options.of_clients = demand == "required" ? tls::ClientCertificates::kRequired : tls::ClientCertificates::kOptional;
  }
  return std::optional(std::move(options));
}

Result<tls::Protocols> tls_protocols(const Settings& settings) {
  const auto version = [&](const std::string& name, tls::Version usual) -> Result<tls::Version> {
    const std::string word = settings.word(name);
    if (word.empty()) return usual;
    if (word == "1.2" || word == "tls1.2") return tls::Version::k12;
    if (word == "1.3" || word == "tls1.3") return tls::Version::k13;
    return invalid_argument(fmt::format("--{} is '{}'; expected 1.2 or 1.3", name, settings.get(name)));
  };
  FLUX_TRY(const tls::Version oldest, version("tls-min-version", tls::Version::k12));
  FLUX_TRY(const tls::Version newest, version("tls-max-version", tls::Version::k13));
  if (oldest > newest) return invalid_argument("--tls-min-version is above --tls-max-version");
  Result<std::string> ciphers = tls::cipher_list_of(settings.get("tls-ciphers"));
  if (!ciphers.ok()) return ciphers.status().with("--tls-ciphers");
  if (!ciphers->empty() || trimmed(settings.get("tls-ciphers")).empty())
    return tls::Protocols{oldest, newest, *std::move(ciphers)};
  if (newest == tls::Version::k12)
    return invalid_argument("--tls-ciphers names no suite of TLS 1.2, which --tls-max-version asks for");
  return tls::Protocols{tls::Version::k13, newest, {}};
}

Result<TlsOptions> tls_options(const Settings& settings) {
  TlsOptions options;
  FLUX_TRY(const tls::Protocols protocols, tls_protocols(settings));
  FLUX_TRY(options.clients, client_tls_options(settings));
  FLUX_TRY(const bool names_clients, settings.boolean("tls-client-users"));
  if (names_clients && settings.get("tls-client-ca").empty()) {
    return invalid_argument("--tls-client-users is given without --tls-client-ca");
  }
  if (options.clients) options.clients->names_clients = names_clients, options.clients->protocols = protocols;
  FLUX_TRY(const bool for_peers, given_together(settings, {"peer-tls-cert", "peer-tls-key", "peer-tls-ca"}));
  FLUX_TRY(const bool takes_hosts, settings.boolean("peer-tls-host-certs"));
  for (const char* const name : {"peer-tls-allowed-names", "peer-tls-allowed-hosts"}) {
    if (!for_peers && !settings.get(name).empty())
      return invalid_argument(fmt::format("--{} is given without --peer-tls-cert", name));
  }
  if (for_peers) {
    options.peers = tls::ContextOptions{.certificate = file(settings, "peer-tls-cert"),
                                        .key = file(settings, "peer-tls-key"),
                                        .authorities = file(settings, "peer-tls-ca"),
                                        .node = settings.get("name"),
                                        .takes_host_certificates = takes_hosts,
                                        .allowed_names = names_in(settings, "peer-tls-allowed-names"),
                                        .allowed_hosts = names_in(settings, "peer-tls-allowed-hosts"),
                                        .protocols = protocols};
  }
  return options;
}

Result<std::unique_ptr<Certificates>> Certificates::open(env::Fs& fs, env::Network& plain, const TlsOptions& options) {
  std::unique_ptr<Certificates> it(new Certificates(plain));
  if (options.clients) {
    FLUX_TRY(it->clients_, tls::Context::load(fs, *options.clients));
    it->contexts_.push_back(it->clients_);
  }
  if (options.peers) {
    FLUX_TRY(std::shared_ptr<tls::Context> peers, tls::Context::load(fs, *options.peers));
    it->peer_network_ = std::make_unique<tls::Network>(plain, peers, tls::NetworkOptions{.name = "peer"});
    it->contexts_.push_back(std::move(peers));
  }
  if (options.etcd) {
    FLUX_TRY(std::shared_ptr<tls::Context> etcd, tls::Context::load(fs, *options.etcd));
    // Clients of gRPC offer only HTTP/2. Those that offer both, as curl does, send JSON.
    it->etcd_network_ = std::make_unique<tls::Network>(
        plain, etcd, tls::NetworkOptions{.name = "etcd", .protocols = {"http/1.1", "h2", "http/1.0"}});
    it->contexts_.push_back(std::move(etcd));
  }
  if (options.any()) {
    it->watcher_ = std::thread([certificates = it.get()] { certificates->watch(); });
    pthread_setname_np(it->watcher_.native_handle(), "flux-certs");
  }
  return it;
}

Certificates::~Certificates() {
  if (!watcher_.joinable()) return;
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  stop_.notify_one();
  watcher_.join();
}

env::Network& Certificates::door_network(const std::string& name, std::vector<std::string> protocols) {
  if (clients_ == nullptr) return plain_;
  door_networks_.push_back(std::make_unique<tls::Network>(
      plain_, clients_, tls::NetworkOptions{.name = name, .protocols = std::move(protocols)}));
  return *door_networks_.back();
}

void Certificates::reload() {
  for (const auto& context : contexts_) context->reload();
}

void Certificates::watch() {
  std::chrono::steady_clock::time_point next_warning;
  std::unique_lock lock(mutex_);
  while (!stopping_) {
    const auto now = std::chrono::steady_clock::now();
    if (now >= next_warning) {
      next_warning = now + kWarnEvery;
      for (const auto& context : contexts_) context->warn_before_expiry(std::time(nullptr));
    }
    stop_.wait_for(lock, kLookEvery, [this] { return stopping_; });
    if (stopping_) return;
    for (const auto& context : contexts_) context->reload_if_changed();
  }
}

WallMillis Certificates::first_expiry() const {
  WallMillis first;
  for (const auto& context : contexts_) {
    const WallMillis expires(static_cast<uint64_t>(context->loaded()->expires) * 1'000);
    if (first == WallMillis() || expires < first) first = expires;
  }
  return first;
}

void Certificates::add_metrics(std::vector<prometheus::MetricFamily>& families) const {
  std::vector<const tls::Network*> networks;
  if (peer_network_ != nullptr) networks.push_back(peer_network_.get());
  if (etcd_network_ != nullptr) networks.push_back(etcd_network_.get());
  for (const auto& door : door_networks_) networks.push_back(door.get());
  server::http::MetricsBuilder builder;
  for (const tls::Network* each : networks) {
    builder.counter("fluxkv_tls_accepted_total", "TLS connections that a port has accepted.",
                    static_cast<double>(each->stats().accepted), {{"port", each->name()}});
  }
  for (const tls::Network* each : networks) {
    builder.counter("fluxkv_tls_refused_total", "Connections that a port has refused during the TLS handshake.",
                    static_cast<double>(each->stats().refused), {{"port", each->name()}});
  }
  for (const auto& context : contexts_) {
    builder.gauge("fluxkv_tls_certificate_expires_seconds",
                  "When the certificate in use expires, in seconds since 1970.",
                  static_cast<double>(context->loaded()->expires),
                  {{"setting", context->options().certificate.setting.substr(2)}});
  }
  for (const auto& context : contexts_) {
    builder.gauge("fluxkv_tls_certificate_outdated",
                  "1 while the files of a certificate have changed and cannot be used; the old one stays in use.",
                  context->is_outdated() ? 1 : 0, {{"setting", context->options().certificate.setting.substr(2)}});
  }
  for (prometheus::MetricFamily& family : builder.take()) families.push_back(std::move(family));
}

}  // namespace flux::main
