#include "main/etcd_flags.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <map>

#include "base/text.h"
#include "env/endpoints.h"
#include "env/posix/epoll_loop.h"
#include "env/posix/tcp_network.h"

namespace flux::main {
namespace {

using EtcdFlags = std::map<std::string, std::string, std::less<>>;

// Flags of etcd that are a setting under another name.
constexpr std::pair<std::string_view, const char*> kRenamedFlags[] = {
    {"listen-client-urls", "listen-etcd"},
    {"advertise-client-urls", "advertise-etcd"},
    {"listen-metrics-urls", "listen-etcd-metrics"},
    {"cert-file", "etcd-door-cert"},
    {"key-file", "etcd-door-key"},
    {"trusted-ca-file", "etcd-door-ca"},
    {"peer-cert-file", "peer-tls-cert"},
    {"peer-key-file", "peer-tls-key"},
    {"peer-trusted-ca-file", "peer-tls-ca"},
    {"quota-backend-bytes", "etcd-quota"},
    {"max-request-bytes", "etcd-max-request"},
    {"max-txn-ops", "etcd-max-txn-ops"},
    {"watch-progress-notify-interval", "etcd-progress-interval"},
    {"experimental-watch-progress-notify-interval", "etcd-progress-interval"},
    {"name", "name"},
    {"data-dir", "data-dir"},
    {"log-level", "log-level"},
};
// Flags whose values need work.
constexpr std::string_view kTranslatedFlags[] = {
    "listen-peer-urls", "initial-advertise-peer-urls", "initial-cluster",           "initial-cluster-state",
    "client-cert-auth", "auto-compaction-mode",        "auto-compaction-retention", "heartbeat-interval",
    "election-timeout"};
// They tune what FluxKV does not have, or does in any case. So do those that begin with one of kIgnoredPrefixes.
constexpr std::string_view kIgnoredFlags[] = {"initial-cluster-token",
                                              "peer-client-cert-auth",
                                              "max-snapshots",
                                              "max-wals",
                                              "max-concurrent-streams",
                                              "pre-vote",
                                              "strict-reconfig-check",
                                              "initial-election-tick-advance",
                                              "feature-gates",
                                              "logger",
                                              "metrics",
                                              "debug",
                                              "auth-token",
                                              "auth-token-ttl",
                                              "bcrypt-cost",
                                              "unsafe-no-fsync"};
constexpr std::string_view kIgnoredPrefixes[] = {"experimental-", "snapshot-c",    "backend-",    "grpc-keepalive-",
                                                 "log-",          "enable-",       "compaction-", "warning-",
                                                 "corrupt-check", "compact-hash-", "socket-"};
// A server that went without these would be open to more clients, or in another cluster, than its operator believes.
constexpr std::string_view kRefusedFlags[] = {"auto-tls",
                                              "peer-auto-tls",
                                              "client-crl-file",
                                              "peer-crl-file",
                                              "peer-cert-allowed-cn",
                                              "peer-cert-allowed-hostname",
                                              "client-cert-allowed-hostname",
                                              "cipher-suites",
                                              "tls-min-version",
                                              "force-new-cluster",
                                              "wal-dir",
                                              "config-file",
                                              "discovery",
                                              "discovery-srv",
                                              "listen-client-http-urls"};

bool is_among(const auto& names, std::string_view name) { return std::ranges::count(names, name) != 0; }

const char* setting_for(std::string_view flag) {
  const auto found = std::ranges::find(kRenamedFlags, flag, [](const auto& each) { return each.first; });
  return found != std::end(kRenamedFlags) ? found->second : nullptr;
}

bool is_ignored(std::string_view flag) {
  return is_among(kIgnoredFlags, flag) ||
         std::ranges::any_of(kIgnoredPrefixes, [&](auto prefix) { return flag.starts_with(prefix); });
}

bool is_of_etcd(std::string_view flag) {
  return setting_for(flag) != nullptr || is_among(kTranslatedFlags, flag) || is_among(kRefusedFlags, flag) ||
         is_ignored(flag);
}

// As Go reads them: one dash or two, and a switch needs no value.
Result<EtcdFlags> given_flags(const std::vector<std::string>& arguments, char** environment) {
  EtcdFlags flags;
  for (; *environment != nullptr; ++environment) {
    const std::string_view entry = *environment;
    const size_t equals = entry.find('=');
    if (!entry.starts_with("ETCD_") || equals == std::string_view::npos || equals + 1 == entry.size()) continue;
    std::string name = lower(entry.substr(5, equals - 5));
    std::ranges::replace(name, '_', '-');
    if (is_of_etcd(name)) flags[name] = trimmed(entry.substr(equals + 1));
  }
  for (size_t i = 0; i < arguments.size(); ++i) {
    std::string_view word = arguments[i];
    if (!word.starts_with('-')) return invalid_argument(fmt::format("'{}' is no flag", word));
    word.remove_prefix(word.starts_with("--") ? 2 : 1);
    const size_t equals = word.find('=');
    const bool takes_next = equals == std::string_view::npos && i + 1 < arguments.size() &&
                            (!arguments[i + 1].starts_with('-') || parse_integer(arguments[i + 1]));
    flags[std::string(word.substr(0, equals))] = takes_next ? arguments[++i]
                                                 : equals == std::string_view::npos
                                                     ? "true"
                                                     : std::string(word.substr(equals + 1));
  }
  return flags;
}

// A port of this machine that is free now.
Result<std::string> free_loopback_address() {
  env::EpollLoop loop;
  env::TcpNetwork network;
  FLUX_TRY(const auto listener,
           network.listen({&loop}, {"127.0.0.1", 0}, {}, [](env::Loop&, std::unique_ptr<env::Stream>) {}));
  return listener->local().to_string();
}

class FlagTranslation {
 public:
  FlagTranslation(EtcdFlags flags, Settings& settings) : flags_(std::move(flags)), settings_(settings) {}

  Result<std::vector<std::string>> run() {
    FLUX_RETURN_IF_ERROR(check_schemes("listen-client-urls", "cert-file"));
    FLUX_RETURN_IF_ERROR(check_schemes("listen-peer-urls", "peer-cert-file"));
    if (parse_switch(get("client-cert-auth")).value_or(false) && get("trusted-ca-file").empty())
      return invalid_argument("--client-cert-auth is given without --trusted-ca-file");
    settings_.set_flag("etcd-door-cert-users", get("client-cert-auth", "no"));
    if (get("quota-backend-bytes").starts_with('-')) flags_.erase("quota-backend-bytes");  // none
    flags_.try_emplace("name", "default");
    flags_.try_emplace("data-dir", get("name") + ".etcd");
    flags_.try_emplace("listen-client-urls", "127.0.0.1:2379");
    if (std::error_code ignored; std::filesystem::exists(get("data-dir") + "/member/snap", ignored)) {
      return invalid_argument(
          fmt::format("{} has the data of etcd, which FluxKV cannot open; give it a new directory, and copy the keys "
                      "with 'fluxctl import' (docs/guides/etcd.md)",
                      get("data-dir")));
    }
    FLUX_RETURN_IF_ERROR(set_peers());
    FLUX_RETURN_IF_ERROR(set_compaction());
    for (const char* const name : {"heartbeat-interval", "election-timeout"}) {
      if (flags_.contains(name)) settings_.set_flag(name, get(name) + (parse_whole_number(get(name)) ? "ms" : ""));
    }
    std::vector<std::string> notes;
    for (const auto& [name, value] : flags_) FLUX_RETURN_IF_ERROR(take(name, value, notes));
    return notes;
  }

 private:
  std::string get(std::string_view name, const std::string& otherwise = {}) const {
    const auto found = flags_.find(name);
    return found != flags_.end() ? found->second : otherwise;
  }

  Status check_schemes(const char* urls, const char* certificate) const {
    if (get(urls).find("http://") == std::string::npos || get(certificate).empty()) return {};
    return invalid_argument(
        fmt::format("--{} has an http:// URL, but with --{} all of them take TLS only", urls, certificate));
  }

  Status take(const std::string& name, const std::string& value, std::vector<std::string>& notes) {
    const bool is_own = std::ranges::count(settings_.known(), name, &Setting::name) != 0;
    if (is_among(kTranslatedFlags, name) || (name == "log-format" && value == "console")) return {};
    if (is_among(kRefusedFlags, name)) {
      if (value.empty() || value == "false") return {};
      return invalid_argument(fmt::format("FluxKV does not take etcd's --{}; see docs/guides/etcd.md", name));
    }
    if (setting_for(name) != nullptr || is_own)
      return settings_.set_flag(setting_for(name) != nullptr ? setting_for(name) : name, value), Status();
    if (is_ignored(name)) return notes.push_back(fmt::format("etcd's --{} has no effect here", name)), Status();
    return invalid_argument(
        fmt::format("--{} is neither a flag of etcd that FluxKV knows, nor one of 'fluxkv server'", name));
  }

  Result<env::Address> peer_address(const char* flag, const std::string& otherwise) const {
    const Result<std::vector<env::Address>> all =
        env::parse_endpoint_list(get(flag, otherwise), {!get("peer-cert-file").empty(), "--peer-cert-file"});
    if (!all.ok()) return all.status().with(fmt::format("--{}", flag));
    if (all->size() != 1) return invalid_argument(fmt::format("--{} must have one URL", flag));
    return all->front();
  }

  Status set_peers() {
    FLUX_TRY(const env::Address listen, peer_address("listen-peer-urls", "127.0.0.1:2380"));
    settings_.set_flag("listen-peer", listen.to_string());
    if (flags_.contains("initial-advertise-peer-urls")) {
      FLUX_TRY(const env::Address advertised, peer_address("initial-advertise-peer-urls", ""));
      settings_.set_flag("advertise-peer", advertised.to_string());
    }
    const std::string state = get("initial-cluster-state", "new"), members = get("initial-cluster");
    if (state != "new" && state != "existing")
      return invalid_argument("--initial-cluster-state is neither new nor existing");
    if (state == "new") return settings_.set_flag("initial-cluster", members), Status();
    std::vector<std::string_view> others;
    for (const std::string_view member : split_list(members)) {
      if (!member.starts_with(get("name") + "=")) others.push_back(member.substr(member.find('=') + 1));
    }
    if (others.empty())
      return invalid_argument("--initial-cluster-state existing needs other members in --initial-cluster");
    settings_.set_flag("join", fmt::format("{}", fmt::join(others, ",")));
    settings_.set_flag("join-as", "voter");
    return {};
  }

  Status set_compaction() {
    const std::string mode = get("auto-compaction-mode", "periodic"), kept = get("auto-compaction-retention");
    if (mode != "periodic" && mode != "revision")
      return invalid_argument("--auto-compaction-mode is neither periodic nor revision");
    if (kept.empty()) return {};
    const char* const unit = mode == "revision" ? " revisions" : parse_whole_number(kept) ? "h" : "";
    settings_.set_flag("etcd-keep-history", kept == "0" ? "all" : kept + unit);
    return {};
  }

  EtcdFlags flags_;
  Settings& settings_;
};

}  // namespace

Result<std::vector<std::string>> read_etcd_flags(const std::vector<std::string>& arguments, char** environment,
                                                 Settings& settings) {
  FLUX_TRY(EtcdFlags flags, given_flags(arguments, environment));
  return FlagTranslation(std::move(flags), settings).run();
}

Status keep_other_doors_private(Settings& settings) {
  if (!settings.given("listen-grpc")) settings.set_flag("listen-grpc", "");
  // Several members on one machine differ in their peer addresses.
  const std::string peer = settings.get("listen-peer");
  const bool may_be_alone = peer.ends_with(":2380") && (peer.starts_with("127.0.0.1:") || !peer.starts_with("127."));
  for (const char* const door : {"listen-resp", "listen-http"}) {
    if (settings.given(door) || (may_be_alone && door == std::string_view("listen-http"))) continue;
    FLUX_TRY(std::string address, free_loopback_address());
    settings.set_flag(door, std::move(address));
  }
  return {};
}

std::string etcd_flags_text() {
  std::string text = "Takes these flags of etcd, also as ETCD_* variables:\n";
  for (const auto& [flag, setting] : kRenamedFlags) text += fmt::format("  --{}\n", flag);
  for (const std::string_view flag : kTranslatedFlags) text += fmt::format("  --{}\n", flag);
  return text + "It ignores etcd's tuning with a note, and takes all settings of 'fluxkv server', too.";
}

}  // namespace flux::main
