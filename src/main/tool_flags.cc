#include "main/tool_flags.h"

#include "base/log.h"
#include "base/values.h"
#include "env/endpoints.h"
#include "main/password.h"

namespace flux::main {
namespace {

std::string variable_of(const char* name) {
  const char* const given = std::getenv(name);
  return given != nullptr ? given : "";
}

std::vector<CLI::Option*> flags_of(CLI::App& command) {
  return command.get_options([&command](CLI::Option* flag) { return flag != command.get_help_ptr(); });
}

}  // namespace

void add_access_flags(CLI::App& command, AccessFlags& flags, const std::string& variables) {
  const auto add = [&command](const char* flag, std::string& value, const char* type, const std::string& help) {
    return command.add_option(flag, value, help)->type_name(type);
  };
  add("--connect,--endpoints", flags.connect, "HOST:PORT,...", "HTTP addresses of nodes")
      ->envname(variables + "_CONNECT")
      ->capture_default_str();
  add("--user", flags.user, "NAME", "The user to log in as, if there is a password")->capture_default_str();
  add("--password-file", flags.password_file, "FILE",
      "File with the user's password; or set " + variables + "_PASSWORD to the password")
      ->envname(variables + "_PASSWORD_FILE");
  add("--tls-ca", flags.tls.ca, "FILE", "Authority that signs the nodes' certificates; with it, connections use TLS");
  add("--tls-cert", flags.tls.certificate, "FILE", "Certificate for nodes that want one from their clients");
  add("--tls-key", flags.tls.key, "FILE", "Private key of --tls-cert");
  // The variables of fluxctl are the defaults, so flags, own variables and a configuration file win.
  for (const auto& [variable, value] : {std::pair("FLUXCTL_ENDPOINTS", &flags.connect),
                                        {"FLUXCTL_USER", &flags.user},
                                        {"FLUXCTL_TLS_CA", &flags.tls.ca},
                                        {"FLUXCTL_TLS_CERT", &flags.tls.certificate},
                                        {"FLUXCTL_TLS_KEY", &flags.tls.key}}) {
    if (const std::string given = variable_of(variable); !given.empty()) *value = given;
  }
}

Result<Access> open_access(const AccessFlags& flags, const std::string& variables) {
  Access access;
  FLUX_TRY(access.nodes,
           env::parse_endpoint_list(flags.connect, {.is_on = !flags.tls.ca.empty(), .setting = "--tls-ca"}));
  if (access.nodes.empty()) return invalid_argument("--connect names no node");
  FLUX_TRY(access.network, client::open_network(flags.tls));
  FLUX_TRY(access.password, read_password(flags.password_file, (variables + "_PASSWORD").c_str()));
  if (!access.password.empty()) return access;
  FLUX_TRY(access.password, read_password(variable_of("FLUXCTL_PASSWORD_FILE"), "FLUXCTL_PASSWORD"));
  return access;
}

void add_log_flags(CLI::App& command, LogFlags& flags) {
  command.add_option("--log-level", flags.level, "debug, info, warn or error")
      ->type_name("LEVEL")
      ->capture_default_str();
  command.add_option("--log-format", flags.format, "text or json")->type_name("FORMAT")->capture_default_str();
}

Status begin_log(const LogFlags& flags, std::string_view name) {
  FLUX_TRY(const log::Level level, log::parse_level(flags.level));
  FLUX_TRY(const log::Format format, log::parse_format(flags.format));
  log::configure(level, format, name);
  return {};
}

std::string size_as_bytes(const std::string& text) {
  const std::optional<uint64_t> bytes = parse_size(text, UnitLetter::kBinary);  // as in the releases
  if (!bytes) throw CLI::ValidationError("expected a size like 512MiB or 2GiB");
  return std::to_string(*bytes);
}

void read_config(CLI::App& command, const std::string& path, const std::vector<CLI::App*>& others,
                 const SplitSetting& split) {
  std::vector<Setting> known;
  const auto learn = [&known](CLI::App& each) {
    for (const CLI::Option* const flag : flags_of(each)) {
      const std::string& name = flag->get_single_name();
      if (std::ranges::find(known, name, &Setting::name) != known.end()) continue;
      const bool is_list = flag->get_items_expected_max() > 1;
      known.push_back({.name = name, .placeholder = flag->get_type_name() + (is_list ? ",..." : "")});
    }
  };
  learn(command);
  for (CLI::App* const other : others) learn(*other);
  Settings file(std::move(known));
  // CLI11 takes the errors of a callback as exceptions.
  if (const Status status = file.read_file(path); !status.ok()) throw CLI::ValidationError(status.message());
  for (CLI::Option* const flag : flags_of(command)) {
    const std::string name = flag->get_single_name();
    if (flag->count() > 0 || !file.given(name)) continue;
    flag->add_result(split ? split(name, file.get(name)) : std::vector{file.get(name)});
    flag->run_callback();
  }
}

}  // namespace flux::main
