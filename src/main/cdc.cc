#include "main/cdc.h"

#include <absl/strings/ascii.h>
#include <absl/strings/str_split.h>
#include <fmt/core.h>

#include <atomic>
#include <cstdlib>
#include <filesystem>
#include <thread>

#include "base/log.h"
#include "base/values.h"
#include "cdc/consumer.h"
#include "cdc/queue_consumer.h"
#include "cdc/replay.h"
#include "env/endpoints.h"
#include "env/posix/posix_fs.h"
#include "main/password.h"
#include "main/service_manager.h"
#include "main/settings.h"
#include "main/signals.h"

namespace flux::main {
namespace {

// Runs a consumer until a signal comes or the consumer ends by itself.
template <typename Consumer>
Status run_until_signal(Consumer& consumer) {
  Signals signals;
  Status status;
  std::atomic<bool> has_ended = false;
  std::thread thread([&] {
    status = consumer.run();
    has_ended = true;
    // Ends the wait for a signal.
    if (!status.ok()) ::kill(::getpid(), SIGTERM);
  });
  notify_ready();
  const int signal = signals.wait();
  notify_stopping();
  if (!has_ended) log::info("signal {} -> stopping", signal);
  consumer.stop();
  thread.join();
  return status;
}

// The tarball brings MariaDB's client library, and with it the plugins that log users in to MySQL 8.
void use_bundled_mysql_plugins() {
  std::error_code error;
  const std::filesystem::path program = std::filesystem::read_symlink("/proc/self/exe", error);
  const std::filesystem::path plugins = program.parent_path() / "../lib/fluxkv/mariadb";
  if (!error && std::filesystem::is_directory(plugins, error)) ::setenv("MARIADB_PLUGIN_DIR", plugins.c_str(), 0);
}

Status check(const CdcOptions& options) {
  const auto wrong = [](const char* why) { return Status(ErrorCode::kInvalidArgument, why); };
  if (options.to.empty()) return wrong("--to is missing: where the changes go, such as sqlite:archive.db");
  if (options.stream.empty() || options.stream.find('/') != std::string::npos) {
    return wrong("--stream: give a name without a slash");
  }
  if (options.keyspace == cdc::kStreamsKeyspace) {
    return wrong("--keyspace: 'streams' has the places of the streams, so following it would never end");
  }
  return {};
}

// Splits a list of sinks at the commas before their schemes. A path may have commas, too.
std::vector<std::string> split_sinks(std::string_view list) {
  std::vector<std::string> sinks;
  for (const absl::string_view part : absl::StrSplit(absl::string_view(list.data(), list.size()), ',')) {
    const absl::string_view trimmed = absl::StripLeadingAsciiWhitespace(part);
    const size_t scheme_end = trimmed.find_first_not_of("abcdefghijklmnopqrstuvwxyz");
    if (sinks.empty() || (scheme_end != absl::string_view::npos && trimmed[scheme_end] == ':')) {
      sinks.emplace_back(trimmed);
    } else {
      sinks.back().append(",").append(part.data(), part.size());
    }
  }
  return sinks;
}

std::string size_as_bytes(const std::string& text) {
  const std::optional<uint64_t> bytes = parse_size(text, UnitLetter::kBinary);  // as in the releases
  if (!bytes) throw CLI::ValidationError("expected a size like 512MiB or 2GiB");
  return std::to_string(*bytes);
}

// Gives the values of a configuration file to the flags that have none yet.
void read_config(CLI::App& command, const std::string& path) {
  const std::vector<CLI::Option*> flags =
      command.get_options([&command](CLI::Option* flag) { return flag != command.get_help_ptr(); });
  std::vector<Setting> known;
  for (const CLI::Option* const flag : flags) {
    const std::string& name = flag->get_single_name();
    known.push_back({.name = name, .placeholder = name == "to" ? "TARGET,..." : flag->get_type_name()});
  }
  Settings file(std::move(known));
  // CLI11 takes the errors of a callback as exceptions.
  if (const Status status = file.read_file(path); !status.ok()) throw CLI::ValidationError(status.message());
  for (CLI::Option* const flag : flags) {
    const std::string name = flag->get_single_name();
    if (flag->count() > 0 || !file.given(name)) continue;
    flag->add_result(name == "to" ? split_sinks(file.get(name)) : std::vector{file.get(name)});
    flag->run_callback();
  }
}

}  // namespace

void add_cdc_flags(CLI::App& command, CdcOptions& options) {
  const auto add = [&command](const char* flag, auto& value, const char* type, const char* help) {
    return command.add_option(flag, value, help)->type_name(type);
  };
  add("--to", options.to, "TARGET",
      "Where the changes go: file:PATH, sqlite:PATH, mysql://USER@HOST/DATABASE or amqp://USER@HOST/VHOST; repeat it "
      "for "
      "several");
  add("--connect", options.connect, "HOST:PORT,...", "HTTP addresses of nodes")
      ->envname("FLUXKV_CDC_CONNECT")
      ->capture_default_str();
  add("--from", options.from, "SOURCE",
      "Take the changes from a queue, amqp://USER@HOST/VHOST?queue=NAME, or once from a file, file:PATH");
  add("--stream", options.stream, "NAME", "Of all consumers with the same name, one delivers and the others stand by")
      ->capture_default_str();
  add("--keyspace", options.keyspace, "NAME", "The keyspace whose changes are wanted")->capture_default_str();
  add("--journal", options.journal, "DIR",
      "Directory for changes that a sink has yet to get; default: fluxkv-cdc-NAME, after the stream");
  add("--journal-max", options.journal_max, "SIZE", "Size of the journal at which reading waits for the sinks")
      ->transform(size_as_bytes)
      ->default_str("10GiB");
  add("--user", options.user, "NAME", "The user to log in as, if there is a password")->capture_default_str();
  add("--password-file", options.password_file, "FILE",
      "File with the user's password; or set FLUXKV_CDC_PASSWORD to the password");
  add("--tls-ca", options.tls.ca, "FILE", "Authority that signs the nodes' certificates; with it, connections use TLS");
  add("--tls-cert", options.tls.certificate, "FILE", "Certificate for nodes that want one from their clients");
  add("--tls-key", options.tls.key, "FILE", "Private key of --tls-cert");
  add("--log-level", options.log_level, "LEVEL", "debug, info, warn or error")->capture_default_str();
  add("--log-format", options.log_format, "FORMAT", "text or json")->capture_default_str();
  add("--config", options.config, "FILE",
      "YAML file with settings, such as 'to: sqlite:archive.db'; flags take precedence");
  command.callback([&command, &options] {
    if (!options.config.empty()) read_config(command, options.config);
  });
}

Status run_cdc(const CdcOptions& options) {
  FLUX_RETURN_IF_ERROR(check(options));
  FLUX_TRY(const log::Level level, log::parse_level(options.log_level));
  FLUX_TRY(const log::Format format, log::parse_format(options.log_format));
  log::configure(level, format, "cdc");
  use_bundled_mysql_plugins();
  env::PosixFs fs;
  constexpr std::string_view kFile = "file:";
  if (options.from.starts_with(kFile)) {
    FLUX_TRY(const uint64_t lines, cdc::replay(fs, options.from.substr(kFile.size()), options.to));
    log::info("delivered {} lines", lines);
    return {};
  }
  cdc::ConsumerOptions consumer{
      .stream = options.stream, .keyspace = options.keyspace, .sinks = options.to, .journal = {}};
  consumer.journal.dir = options.journal.empty() ? "fluxkv-cdc-" + options.stream : options.journal;
  consumer.journal.bytes_max = options.journal_max;
  // Each segment is an open file.
  constexpr uint64_t kSegmentsMax = 256;
  consumer.journal.segment_bytes = std::max(consumer.journal.segment_bytes, options.journal_max / kSegmentsMax);
  if (!options.from.empty()) {
    FLUX_TRY(const std::unique_ptr<cdc::QueueConsumer> made,
             cdc::QueueConsumer::make(fs, options.from, std::move(consumer)));
    return run_until_signal(*made);
  }
  cdc::Cluster cluster;
  FLUX_TRY(cluster.nodes,
           env::parse_endpoint_list(options.connect, {.is_on = !options.tls.ca.empty(), .setting = "--tls-ca"}));
  if (cluster.nodes.empty()) return invalid_argument("--connect names no node");
  FLUX_TRY(cluster.network, client::open_network(options.tls));
  cluster.login.user = options.user;
  FLUX_TRY(cluster.login.password, read_password(options.password_file, "FLUXKV_CDC_PASSWORD"));
  FLUX_TRY(const std::unique_ptr<cdc::Consumer> made, cdc::Consumer::make(fs, std::move(cluster), std::move(consumer)));
  return run_until_signal(*made);
}

}  // namespace flux::main
