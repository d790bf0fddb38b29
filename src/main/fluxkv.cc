// fluxkv: the server.
#include <fmt/core.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>

#include "base/log.h"
#include "discovery/services.h"
#include "env/posix/posix_fs.h"
#include "main/backup.h"
#include "main/command_line.h"
#include "main/etcd_agent.h"
#include "main/etcd_flags.h"
#include "main/exposure.h"
#include "main/gateway.h"
#include "main/node_settings.h"
#include "main/process.h"
#include "main/service_manager.h"
#include "main/signals.h"
#include "main/user_file.h"
#include "node/storage/engines.h"

extern char** environ;

namespace flux::main {
namespace {

constexpr int kExitOk = 0;
constexpr int kExitFailed = 1;
constexpr int kExitUsage = 2;

int fail(int code, const Status& status) {
  fmt::print(stderr, "fluxkv: {}\n", status.message());
  return code;
}

int exit_with(const Status& status) { return status.ok() ? kExitOk : fail(kExitFailed, status); }

// A tool finds some wrong flags only when it runs.
int exit_tool_with(const Status& status) {
  return status.code() == ErrorCode::kInvalidArgument ? fail(kExitUsage, status) : exit_with(status);
}

// Adds the settings from the environment and the file to the flags.
template <typename Options>
Result<Options> read_options(Settings& settings, Result<Options> (*convert)(const Settings&, const Resources&)) {
  FLUX_RETURN_IF_ERROR(settings.read_environment(environ));
  if (const std::string file = settings.get("config"); !file.empty()) FLUX_RETURN_IF_ERROR(settings.read_file(file));
  return convert(settings, granted_resources());
}

void begin_log(const LogOptions& options, std::string_view name, const Settings& settings) {
  log::configure(options.level, options.format, name);
  for (const std::string& warning : settings.warnings()) log::warn("{}", warning);
}

Result<ServerOptions> options_in_place_of_etcd(const Settings& given, const Resources& resources) {
  Settings settings = given;
  FLUX_RETURN_IF_ERROR(keep_other_doors_private(settings));
  return options_with_stored_settings(settings, resources);
}

// Returns the signal that stops the node.
int serve_until_signal(NodeProcess& process, Signals& signals, const std::string& data_dir) {
  for (;;) {
    const std::optional<int> signal = signals.wait_for(kPasswordResetInterval);
    if (!signal) {
      serve_password_reset(data_dir, std::bind_front(&NodeProcess::reset_password, &process));
    } else if (*signal == SIGHUP) {
      process.reload_certificates();
    } else {
      return *signal;
    }
  }
}

// `etcd_flags`: those of `fluxkv etcd`.
int run_server(Settings& settings, const std::vector<std::string>* etcd_flags = nullptr) {
  const Result<EtcdFlagNotes> notes =
      etcd_flags != nullptr ? read_etcd_flags(*etcd_flags, environ, settings) : EtcdFlagNotes();
  if (!notes.ok()) return fail(kExitUsage, notes.status());
  Result<ServerOptions> options =
      read_options(settings, etcd_flags != nullptr ? options_in_place_of_etcd : options_with_stored_settings);
  if (!options.ok()) return fail(kExitUsage, options.status());
  const ProcessOptions& listen = options->process;
  std::vector<env::Address> addresses = {listen.node.listen_peer, listen.listen_resp, listen.listen_http};
  // The members of etcd have no password. Their certificates keep strangers from the port for peers.
  if (etcd_flags != nullptr && listen.tls.peers) addresses.erase(addresses.begin());
  if (listen.listen_wire) addresses.push_back(*listen.listen_wire);
  if (listen.listen_grpc) addresses.push_back(*listen.listen_grpc);
  if (listen.listen_sentinel) addresses.push_back(*listen.listen_sentinel);
  const Protection protection{.has_tls = listen.tls.clients && listen.tls.peers,
                              .has_password = !listen.password_file.empty()};
  if (!options->insecure) options->process.node.exposure = check_exposure(addresses, protection);
  begin_log(options->log, options->process.node.name, settings);
  for (const std::string& note : notes->harmless) log::info("{}", note);
  for (const std::string& warning : notes->warnings) log::warn("{}", warning);
  warn_if_root_locks_out_owner(listen.node.data_dir);

  Signals signals(Signals::HangUp::kIsReported);
  Result<std::unique_ptr<NodeProcess>> process = NodeProcess::start(options->process, [](const Status& why) {
    log::error("{} -> this node stops", why.to_string());
    std::_Exit(kExitFailed);
  });
  if (!process.ok()) {
    const bool is_exposed = process.status().message() == listen.node.exposure.message();
    return fail(is_exposed ? kExitUsage : kExitFailed, process.status());
  }
  if (!(*process)->grpc_address()) {
    std::erase_if(options->instances, [](const auto& each) { return each.service == discovery::kNodeGrpcService; });
  }
  const auto etcd = options->etcd ? EtcdAgent::start(*options->etcd, options->instances) : std::unique_ptr<EtcdAgent>();
  if (!etcd.ok()) return fail(kExitUsage, etcd.status());
  const auto optional = [](const char* name, const std::optional<env::Address>& address) {
    return address ? fmt::format("{} {}, ", name, address->to_string()) : std::string();
  };
  log::info("ready: RESP {}, HTTP {}, {}{}peers {}", (*process)->resp_address().to_string(),
            (*process)->http_address().to_string(), optional("gRPC", (*process)->grpc_address()),
            optional("wire", (*process)->wire_address()), (*process)->peer_address().to_string());
  notify_ready();
  const int signal = serve_until_signal(**process, signals, listen.node.data_dir);
  notify_stopping();
  log::info("signal {} -> handing over and stopping", signal);
  if (*etcd != nullptr) (*etcd)->deregister();
  if (Status status = (*process)->shut_down(); !status.ok()) return fail(kExitFailed, status);
  return kExitOk;
}

Status run_downgrade(const std::string& data_dir) {
  struct stat directory = {};
  if (::stat(data_dir.c_str(), &directory) == 0 && ::geteuid() == 0 && directory.st_uid != 0) {
    return invalid_argument(
        fmt::format("run this as the owner of {}: the node must be able to use the new files", data_dir));
  }
  log::configure(log::Level::kInfo, log::Format::kText, "downgrade");
  env::PosixFs fs;
  FLUX_TRY(const ClusterVersion pinned, node::downgrade_directory(fs, data_dir));
  fmt::print("{} is ready for the older release. Start that one next.\n", data_dir);
  if (pinned >= kVersion2) fmt::print("It has cluster version {0}, so no release before 0.{0}.0 opens it.\n", pinned);
  return {};
}

int main_of(int argc, char** argv) {
  Result<CommandLine> line = parse_command_line({argv + 1, argv + argc});
  if (!line.ok()) {
    fmt::print(stderr, "fluxkv: {}\nRun with --help for what is allowed.\n", line.status().message());
    return kExitUsage;
  }
  switch (line->command) {
    case CommandLine::Command::kPrint:
      fmt::print("{}", line->text);
      return kExitOk;
    case CommandLine::Command::kDev:
      return exit_with(run_dev(line->dev));
    case CommandLine::Command::kCdc:
      return exit_tool_with(run_cdc(line->cdc));
    case CommandLine::Command::kBackup:
      return exit_tool_with(run_backup(line->backup));
    case CommandLine::Command::kDowngrade:
      return exit_tool_with(run_downgrade(line->downgraded_dir));
    case CommandLine::Command::kResetPassword:
      return exit_tool_with(run_password_reset(line->reset));
    case CommandLine::Command::kGateway: {
      const Result<GatewayOptions> options = read_options(line->settings, gateway_options);
      if (!options.ok()) return fail(kExitUsage, options.status());
      begin_log(options->log, options->gateway.client.name, line->settings);
      return exit_with(run_gateway(*options));
    }
    case CommandLine::Command::kServer:
      return run_server(line->settings);
    case CommandLine::Command::kEtcd:
      return run_server(line->settings, &line->etcd_flags);
  }
  return kExitUsage;
}

}  // namespace
}  // namespace flux::main

int main(int argc, char** argv) { return flux::main::main_of(argc, argv); }
