#include "main/etcd_flags.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>

#include "base/text.h"
#include "env/endpoints.h"
#include "env/posix/epoll_loop.h"
#include "env/posix/posix_fs.h"
#include "env/posix/tcp_network.h"
#include "main/etcd_config_file.h"
#include "main/etcd_flag_table.h"
#include "main/user_file.h"
#include "node/storage/identity.h"

namespace flux::main {
namespace {

using Kind = EtcdFlag::Kind;

constexpr size_t kConfigBytesMax = 1_MiB;

bool is_own_setting(const Settings& settings, std::string_view name) {
  return std::ranges::contains(settings.known(), name, &Setting::name);
}

// Other programs share the environment: Kubernetes sets ETCD_PORT for a service called etcd.
void add_variables(char** environment, EtcdFlags& flags, EtcdFlagNotes& notes) {
  for (; *environment != nullptr; ++environment) {
    const std::string_view entry = *environment;
    const size_t equals = entry.find('=');
    if (!entry.starts_with("ETCD_") || equals == std::string_view::npos || equals + 1 == entry.size()) continue;
    std::string name = lower(entry.substr(5, equals - 5));
    std::ranges::replace(name, '_', '-');
    if (find_etcd_flag(name) != nullptr) {
      flags[name] = trimmed(entry.substr(equals + 1));
    } else {
      notes.warnings.push_back(fmt::format("the variable {} is no setting of etcd", entry.substr(0, equals)));
    }
  }
}

// As Go reads them: one dash or two, and a switch needs no value.
Status add_arguments(const std::vector<std::string>& arguments, EtcdFlags& flags) {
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
  return {};
}

// As at etcd, the file replaces all of etcd's flags and variables.
Result<EtcdFlags> with_config_file(const EtcdFlags& given, EtcdFlagNotes& notes) {
  const auto path = given.find("config-file");
  if (path == given.end() || path->second.empty()) return given;
  const Result<std::string> text = read_user_file(path->second, kConfigBytesMax);
  if (!text.ok()) return invalid_argument("--config-file " + text.status().message());
  FLUX_TRY(EtcdFlags flags, read_etcd_config(*text, path->second));
  for (const auto& [name, value] : given) {
    if (find_etcd_flag(name) == nullptr) {
      flags[name] = value;
    } else if (name != path->first) {
      notes.warnings.push_back(fmt::format("--{} is ignored, because there is a --config-file", name));
    }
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
  FlagTranslation(EtcdFlags flags, Settings& settings, EtcdFlagNotes& notes)
      : flags_(std::move(flags)), settings_(settings), notes_(notes) {}

  Status run() {
    if (get("listen-peer-urls").contains("http://") && !get("peer-cert-file").empty())
      return invalid_argument("--listen-peer-urls has an http:// URL, but with --peer-cert-file it takes TLS only");
    if (parse_switch(get("client-cert-auth")).value_or(false) && get("trusted-ca-file").empty())
      return invalid_argument("--client-cert-auth is given without --trusted-ca-file");
    flags_.try_emplace("name", "default");
    if (get("data-dir").empty()) flags_["data-dir"] = get("name") + ".etcd";
    if (std::error_code ignored; std::filesystem::exists(get("data-dir") + "/member/snap", ignored)) {
      return invalid_argument(
          fmt::format("{} has the data of etcd, which FluxKV cannot open; give it a new directory, and copy the keys "
                      "with 'fluxctl import' (docs/guides/etcd.md)",
                      get("data-dir")));
    }
    env::PosixFs fs;
    FLUX_TRY(has_data_, node::has_identity(fs, get("data-dir")));
    set_doors(), set_log();
    FLUX_RETURN_IF_ERROR(set_peers());
    FLUX_RETURN_IF_ERROR(set_compaction());
    FLUX_RETURN_IF_ERROR(set_tokens());
    for (const char* const name : {"heartbeat-interval", "election-timeout"}) {
      if (flags_.contains(name)) settings_.set_flag(name, get(name) + (parse_whole_number(get(name)) ? "ms" : ""));
    }
    for (const auto& [name, value] : flags_) FLUX_RETURN_IF_ERROR(take(name, value));
    return {};
  }

 private:
  std::string get(std::string_view name, const std::string& otherwise = {}) const {
    const auto found = flags_.find(name);
    return found != flags_.end() ? found->second : otherwise;
  }

  Status refuse_at_first(std::string why) {
    if (!has_data_) return invalid_argument(std::move(why));
    return notes_.warnings.push_back(why + " -> it has no effect"), Status();
  }

  Status take(const std::string& name, const std::string& value) {
    const EtcdFlag* const flag = find_etcd_flag(name);
    if (flag == nullptr && is_own_setting(settings_, name)) return settings_.set_flag(name, value), Status();
    if (flag == nullptr)
      return refuse_at_first(fmt::format("--{} is neither a flag of etcd, nor one of 'fluxkv server'", name));
    if (flag->kind == Kind::kRenamed) return set_unless_usual(std::string(flag->text), value), Status();
    if (flag->kind == Kind::kHarmless)
      notes_.harmless.push_back(fmt::format("etcd's --{} has no effect here: {}", name, flag->text));
    if (flag->kind == Kind::kHarmless || flag->kind == Kind::kTranslated || !parse_switch(value).value_or(true))
      return {};
    const auto is_idle = [&](std::string_view each) {
      return std::ranges::contains(split_list(flag->idle_values), each);
    };
    if (std::ranges::all_of(split_list(value), is_idle)) return {};
    std::string why = fmt::format("FluxKV does not take etcd's --{}; {}", name, flag->text);
    return flag->kind == Kind::kRefused ? invalid_argument(std::move(why)) : refuse_at_first(std::move(why));
  }

  // For its limits and times, etcd takes 0 for the usual value.
  void set_unless_usual(const std::string& setting, const std::string& value) {
    const bool is_usual = value.empty() || parse_duration(value) == Micros(0);
    const bool is_amount = setting.starts_with("etcd-") && !setting.starts_with("etcd-door-");
    if (!is_usual || !is_amount) settings_.set_flag(setting, value);
  }

  void set_doors() {
    std::string urls = get("listen-client-urls", "127.0.0.1:2379");
    if (const std::string more = get("listen-client-http-urls"); !more.empty()) {
      urls += "," + more;
      notes_.harmless.emplace_back(
          "the URLs of --listen-client-urls and --listen-client-http-urls all take both gRPC and HTTP");
    }
    if (split_list(get("advertise-client-urls")).size() > 1)
      notes_.warnings.emplace_back("--advertise-client-urls has several URLs -> MemberList shows only the first");
    settings_.set_flag("listen-etcd", urls);
    settings_.set_flag("etcd-door-cert-users", get("client-cert-auth", "no"));
    settings_.set_flag("etcd-member-changes", "yes");
    if (!get("peer-cert-file").empty()) settings_.set_flag("peer-tls-host-certs", "yes");
    if (const std::string quota = get("quota-backend-bytes"); !quota.empty() && !quota.starts_with('-'))
      settings_.set_flag("etcd-quota", quota);
  }

  void set_log() {
    if (const std::string level = get("log-level"); !level.empty())
      settings_.set_flag("log-level", level == "panic" || level == "dpanic" || level == "fatal" ? "error" : level);
    if (const std::string format = get("log-format"); !format.empty())
      settings_.set_flag("log-format", format == "console" ? "text" : format);
  }

  // The nodes sign tokens with the store's own secret. Of a JWT, only its fixed end can matter to a client.
  Status set_tokens() {
    const std::string token = get("auth-token", "simple"), seconds = get("auth-token-ttl");
    const std::vector<std::string_view> options = split_list(token);
    if (!seconds.empty()) set_unless_usual("etcd-token-ttl", seconds + (parse_whole_number(seconds) ? "s" : ""));
    if (options.empty() || options.front() == "simple") return {};
    if (options.front() != "jwt") return refuse_at_first("--auth-token is neither simple nor jwt");
    const auto ttl = std::ranges::find_if(options, [](std::string_view each) { return each.starts_with("ttl="); });
    settings_.set_flag("etcd-token-ttl", ttl != options.end() ? std::string(ttl->substr(4)) : "5m");
    settings_.set_flag("etcd-token-renewal", "no");
    notes_.harmless.emplace_back(
        "the keys of etcd's --auth-token are not used: tokens are no JWTs, but end as those do");
    return {};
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
    if (others.empty() && has_data_) return {};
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
  EtcdFlagNotes& notes_;
  bool has_data_ = false;
};

}  // namespace

Result<EtcdFlagNotes> read_etcd_flags(const std::vector<std::string>& arguments, char** environment,
                                      Settings& settings) {
  EtcdFlagNotes notes;
  EtcdFlags given;
  add_variables(environment, given, notes);
  FLUX_RETURN_IF_ERROR(add_arguments(arguments, given));
  FLUX_TRY(EtcdFlags flags, with_config_file(given, notes));
  FLUX_RETURN_IF_ERROR(FlagTranslation(std::move(flags), settings, notes).run());
  return notes;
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
  std::string taken = "Takes these flags of etcd, also as ETCD_* variables:\n";
  std::string harmless = "These have no effect, and the log says so:\n";
  std::string refused = "These are refused:\n";
  for (const EtcdFlag& flag : etcd_flag_table()) {
    if (flag.kind == Kind::kRenamed || flag.kind == Kind::kTranslated) {
      taken += fmt::format("  --{}\n", flag.name);
    } else {
      (flag.kind == Kind::kHarmless ? harmless : refused) += fmt::format("  --{}: {}\n", flag.name, flag.text);
    }
  }
  return taken + harmless + refused + "It takes all settings of 'fluxkv server', too.";
}

}  // namespace flux::main
