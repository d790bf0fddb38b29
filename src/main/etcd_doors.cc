#include "main/etcd_doors.h"

#include <fmt/core.h>

#include <algorithm>
#include <set>

#include "api/system_keys.h"
#include "base/text.h"
#include "main/certificates.h"
#include "main/common_options.h"
#include "main/exposure.h"

namespace flux::main {
namespace {

// A node announces each store among its addresses, of which it may have 16.
constexpr size_t kStoresMax = 8;

Status check_etcd_version(std::string_view text) {
  const bool is_valid = std::ranges::count(text, '.') == 2 &&
                        text.find_first_not_of("0123456789.") == std::string_view::npos && text.starts_with("3.") &&
                        !text.ends_with('.') && text.find("..") == std::string_view::npos;
  return is_valid ? Status() : invalid_argument("expected a release of etcd 3, such as 3.5.21");
}

std::string default_keyspace() { return *keyspace_of_store("default"); }

Result<std::vector<EtcdDoors::Door>> doors_in(const Settings& settings, const std::string& name,
                                              std::string_view usual_keyspace) {
  const env::EndpointTls tls = tls_by(settings, "--etcd-door-cert");
  std::vector<EtcdDoors::Door> doors;
  const std::string text = settings.get(name);
  for (const std::string_view part : split_list(text)) {
    const size_t equals = part.find('=');
    Result<env::Address> address = env::parse_endpoint(part.substr(0, equals), tls);
    if (!address.ok()) return address.status().with("--" + name);
    std::string keyspace(usual_keyspace);
    if (equals != std::string_view::npos) {
      FLUX_TRY(keyspace, keyspace_of_store(trimmed(part.substr(equals + 1))));
    }
    // Probes have no certificates, so their ports take TLS only if they ask for it.
    const bool has_tls = name == "listen-etcd-metrics" ? lower(part).starts_with("https://")
                                                       : tls.is_on && !lower(part).starts_with("http://");
    doors.push_back({*std::move(address), std::move(keyspace), has_tls});
  }
  return doors;
}

Status advertise_doors(const Settings& settings, EtcdDoors& options, api::Addresses& advertise) {
  const std::vector<EtcdDoors::Door>& doors = options.doors;
  FLUX_TRY(std::vector<EtcdDoors::Door> named, doors_in(settings, "advertise-etcd", default_keyspace()));
  std::set<std::string> stores;
  for (const EtcdDoors::Door& door : doors) stores.insert(door.keyspace);
  if (stores.size() > kStoresMax)
    return invalid_argument(fmt::format("--listen-etcd names more than {} stores", kStoresMax));
  // Clients at other machines can use only the addresses that are not loopback's.
  std::ranges::copy_if(doors, std::back_inserter(named),
                       [](const auto& door) { return !is_loopback(door.address.host); });
  std::ranges::copy(doors, std::back_inserter(named));
  for (const EtcdDoors::Door& door : named) {
    const auto& [address, keyspace, has_tls] = door;
    options.advertised.try_emplace(keyspace, door);
    if (!stores.contains(keyspace))
      return invalid_argument(fmt::format("--advertise-etcd names the store {}, and --listen-etcd does not", keyspace));
    if (!advertise.try_emplace(keyspace, address.to_string()).second ||
        (address.host != "0.0.0.0" && address.host != "::"))
      continue;
    return invalid_argument(
        fmt::format("{} means every address of this machine; set --advertise-etcd to the HOST:PORT where clients reach "
                    "the store {}",
                    address.to_string(), keyspace));
  }
  return {};
}

Result<server::etcd::store::Retention> retention_of(const Settings& settings) {
  using Retention = server::etcd::store::Retention;
  const std::string text = settings.word("etcd-keep-history");
  if (text == "all") return Retention();
  constexpr std::string_view kUnit = "revisions";
  const std::optional<uint64_t> revisions =
      text.ends_with(kUnit) ? parse_whole_number(text.substr(0, text.size() - kUnit.size())) : std::nullopt;
  if (revisions.value_or(0) > 0) return Retention{.revisions = *revisions};
  const std::optional<Micros> time = parse_duration(text);
  if (time && *time >= Millis(1'000)) return Retention{.ticks = static_cast<uint64_t>(*time / server::etcd::kTickTime)};
  return invalid_argument(fmt::format(
      "--etcd-keep-history is '{}'; expected a time of a second or more, such as 1h, or '10000 revisions', or all",
      text));
}

}  // namespace

Result<std::optional<tls::ContextOptions>> etcd_door_tls(const Settings& settings) {
  constexpr std::pair<const char*, const char*> kNeeded[] = {
      {"etcd-door-cert", "etcd-door-key"},      {"etcd-door-key", "etcd-door-cert"},
      {"etcd-door-ca", "etcd-door-cert"},       {"etcd-door-cert-hosts", "etcd-door-ca"},
      {"etcd-door-cert-names", "etcd-door-ca"}, {"listen-etcd-metrics", "listen-etcd"}};
  for (const auto& [name, needed] : kNeeded) {
    if (!settings.get(name).empty() && settings.get(needed).empty())
      return invalid_argument(fmt::format("--{} is given without --{}", name, needed));
  }
  if (settings.get("etcd-door-cert").empty()) return std::optional<tls::ContextOptions>();
  const bool checks_clients = !settings.get("etcd-door-ca").empty();
  FLUX_TRY(const bool names_clients, settings.boolean("etcd-door-cert-users"));
  FLUX_TRY(tls::Protocols protocols, tls_protocols(settings));
  return std::optional(tls::ContextOptions{
      .certificate = {settings.get("etcd-door-cert"), "--etcd-door-cert"},
      .key = {settings.get("etcd-door-key"), "--etcd-door-key"},
      .authorities = {settings.get("etcd-door-ca"), "--etcd-door-ca"},
      .of_clients = checks_clients ? tls::ClientCertificates::kRequired : tls::ClientCertificates::kIgnored,
      .names_clients = checks_clients && names_clients,
      .allowed_names = names_in(settings, "etcd-door-cert-names"),
      .allowed_hosts = names_in(settings, "etcd-door-cert-hosts"),
      .protocols = std::move(protocols)});
}

Result<std::string> keyspace_of_store(std::string_view name) {
  constexpr size_t kNameBytesMax = 200;
  if (api::is_reserved(name)) name.remove_prefix(api::kReservedPrefix.size());
  const auto is_allowed = [](unsigned char c) { return std::isalnum(c) != 0 || c == '.' || c == '_' || c == '-'; };
  if (name.empty() || name.size() > kNameBytesMax || !std::ranges::all_of(name, is_allowed))
    return invalid_argument(fmt::format(
        "the name of an etcd store has 1 to {} letters, digits, dots, underscores and hyphens", kNameBytesMax));
  return std::string(api::kReservedPrefix).append(name);
}

std::vector<Setting> with_etcd_door_settings(std::vector<Setting> settings, EtcdDoors& options) {
  server::etcd::Tuning& tuning = options.tuning;
  const Setting rows[] = {
      {"listen-etcd", "HOST:PORT[=STORE],...",
       "Where clients of etcd connect, such as 127.0.0.1:2379, and to which store; empty: disabled", ""},
      {"advertise-etcd", "HOST:PORT[=STORE],...", "Where clients of etcd reach this node, if not at --listen-etcd", ""},
      {"listen-etcd-metrics", "HOST:PORT[=STORE],...",
       "Where etcd's /health and /metrics are served for probes, by default of the first store; without TLS, except at "
       "addresses with https://",
       ""},
      {"etcd-door-cert", "FILE",
       "Certificate for clients of etcd; with it, --listen-etcd takes TLS only, except at addresses with http://", ""},
      {"etcd-door-key", "FILE", "Private key of --etcd-door-cert", ""},
      {"etcd-door-ca", "FILE",
       "Authority that signs the certificates of etcd's clients, which must then show one; it opens no other port", ""},
      {"etcd-door-cert-users", "yes|no", "A client of etcd without a token is the user that its certificate names",
       "yes"},
      {"etcd-door-cert-hosts", "NAME,...",
       "The certificate of a client of etcd must be for one of these hosts; empty: any", ""},
      {"etcd-door-cert-names", "NAME,...",
       "The certificate of a client of etcd must have one of these common names; empty: any", ""},
      {"etcd-door-hosts", "NAME,...", "Hosts that HTTP requests to --listen-etcd may name without TLS; empty or *: any",
       ""},
      switch_row("etcd-door-json", tuning.serves_json, "Serve etcd's API also as JSON"),
      switch_row("etcd-member-changes", tuning.changes_members,
                 "Let the root of an etcd store add and remove nodes of the whole cluster"),
      time_row("etcd-token-ttl", tuning.token_lifetime, Millis(1'000), Millis(3'650 * 86'400'000LL),
               "How long the token of a login to an etcd store lasts"),
      switch_row("etcd-token-renewal", tuning.renews_tokens, "Each use of a token begins its time anew, at that node"),
      number_row("etcd-bcrypt-cost", tuning.bcrypt_cost, 4, 31, "Cost of the hashes of new passwords in an etcd store"),
      number_row("etcd-max-streams", tuning.streams_max, 1, UINT32_MAX,
                 "Calls that one connection of etcd's API may have at once"),
      time_row("etcd-ping-interval", tuning.ping_interval, Millis(1), Millis(86'400'000),
               "How often a client of etcd may ping"),
      {"etcd-keep-history", "AMOUNT",
       "The history of an etcd store that automatic compaction keeps: a time, 'N revisions', or all", "1h"},
      size_row("etcd-quota", tuning.quota_bytes, 0,
               "An etcd store of this size, with its history, refuses puts; 0: no limit"),
      size_row("etcd-max-request", tuning.request_bytes_max, 1_KiB,
               "Size of a request to an etcd store, at most 10MiB"),
      number_row("etcd-max-txn-ops", tuning.txn_operations_max, 1, 65'536, "Operations in a transaction of etcd"),
      time_row("etcd-progress-interval", tuning.progress_interval, Millis(100), Millis(3'600'000),
               "How often an idle watcher that has asked for it learns the revision"),
      text_row("etcd-version", "X.Y.Z", tuning.version, check_etcd_version,
               "The release of etcd that the door names; clients choose features by it"),
  };
  std::ranges::copy(rows, std::back_inserter(settings));
  return settings;
}

Status read_etcd_doors(const Settings& settings, bool is_insecure, EtcdDoors& options, api::Addresses& advertise) {
  FLUX_TRY(const auto tls, etcd_door_tls(settings));
  FLUX_TRY(options.doors, doors_in(settings, "listen-etcd", default_keyspace()));
  FLUX_TRY(options.pages, doors_in(settings, "listen-etcd-metrics",
                                   options.doors.empty() ? default_keyspace() : options.doors.front().keyspace));
  for (const EtcdDoors::Door& port : options.pages) {
    if (!std::ranges::contains(options.doors, port.keyspace, &EtcdDoors::Door::keyspace))
      return invalid_argument(
          fmt::format("--listen-etcd-metrics names the store {}, and --listen-etcd does not", port.keyspace));
  }
  for (const std::string& host : names_in(settings, "etcd-door-hosts")) options.tuning.hosts.push_back(lower(host));
  if (std::ranges::contains(options.tuning.hosts, "*")) options.tuning.hosts.clear();
  FLUX_TRY(options.tuning.retention, retention_of(settings));
  if (options.tuning.request_bytes_max > server::etcd::store::kValueBytesMax)
    return invalid_argument("--etcd-max-request is more than 10MiB");
  options.trusts_network = is_insecure || (tls && tls->of_clients == tls::ClientCertificates::kRequired);
  for (const EtcdDoors::Door& door : options.doors) {
    if (is_insecure || door.has_tls || is_loopback(door.address.host)) continue;
    return invalid_argument(
        fmt::format("{} can be reached from other machines, but etcd's port has no TLS: set --etcd-door-cert and write "
                    "no http://, or "
                    "--insecure yes if the network keeps strangers out (docs/guides/etcd.md)",
                    door.address.to_string()));
  }
  return advertise_doors(settings, options, advertise);
}

}  // namespace flux::main
