#include "main/tracing.h"

#include <unistd.h>

#include <cstdlib>

#include "base/log.h"
#include "client/blocking/client_network.h"

namespace flux::main {
namespace {

std::string variable_or_empty(const std::string& name) {
  const char* const value = std::getenv(name.c_str());
  return value != nullptr ? value : "";
}

// The file with the authorities that the system trusts. If there is none, the path that an error should name.
std::string system_authorities() {
  if (std::string chosen = variable_or_empty("SSL_CERT_FILE"); !chosen.empty()) return chosen;
  for (const char* path : {"/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem"}) {
    if (::access(path, R_OK) == 0) return path;
  }
  return "/etc/ssl/certs/ca-certificates.crt";
}

}  // namespace

Result<std::optional<observe::TracerOptions>> trace_options(const Settings& settings, const std::string& service) {
  const std::string collector = settings.get("trace-collector");
  auto options =
      observe::tracer_options(collector, {.service = service, .instance = settings.get("name")}, variable_or_empty);
  if (options.ok()) return options;
  if (!collector.empty()) return options.status().with("--trace-collector");
  log::warn("the OTEL_* variables: {} -> no traces are sent", options.status().message());
  return std::optional<observe::TracerOptions>();
}

Result<std::unique_ptr<observe::Tracer>> open_tracer(env::Loop& loop,
                                                     const std::optional<observe::TracerOptions>& options) {
  if (!options) return std::unique_ptr<observe::Tracer>();
  client::TlsFiles files;
  if (options->uses_tls) {
    files = {.ca = options->ca_file.empty() ? system_authorities() : options->ca_file,
             .certificate = options->certificate_file,
             .key = options->key_file};
  }
  Result<std::shared_ptr<env::Network>> network = client::open_network(files);
  if (!network.ok()) return network.status().with("TLS to the collector of traces");
  return std::make_unique<observe::Tracer>(loop, std::move(network).value(), *options);
}

}  // namespace flux::main
