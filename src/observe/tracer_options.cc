#include "observe/tracer_options.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/text.h"
#include "base/values.h"

namespace flux::observe {
namespace {

bool has_control_character(std::string_view text) {
  return std::ranges::any_of(text, [](char c) { return static_cast<unsigned char>(c) < ' ' || c == '\x7F'; });
}

// Sets the collector and the path. `suffix` is appended to a path that does not end with it already; if `is_whole`,
// only to an empty one.
Status read_collector_url(std::string_view url, std::string_view suffix, bool is_whole, TracerOptions& options) {
  Status bad = invalid_argument("the collector's URL is not like http://127.0.0.1:4318");
  const size_t scheme_end = url.find("://");
  const std::string scheme = lower(url.substr(0, scheme_end));
  if (scheme_end == std::string_view::npos || (scheme != "http" && scheme != "https")) return bad;
  url.remove_prefix(scheme_end + 3);
  options.uses_tls = scheme == "https";
  const std::string host(url.substr(0, url.find('/')));
  const bool has_port = host.find(':') != std::string::npos && !host.ends_with(']');
  const char* const port = options.uses_tls ? ":443" : options.format == TraceFormat::kZipkin ? ":9411" : ":4318";
  const Result<env::Address> address = env::Address::parse(has_port ? host : host + port);
  if (!address.ok() || has_control_character(url) || url.find(' ') != std::string_view::npos ||
      host.find('@') != std::string::npos) {
    return bad;
  }
  options.collector = *address;
  options.path = url.substr(host.size());
  if (is_whole && options.path.size() > 1) return {};
  while (options.path.ends_with('/')) options.path.pop_back();
  if (!options.path.ends_with(suffix)) options.path += suffix;
  return {};
}

// Adds the pairs of "NAME=VALUE,NAME=VALUE", whose values may have escapes like those of URLs.
Status read_pairs(std::string_view text, std::string_view variable, std::map<std::string, std::string>& pairs) {
  for (const std::string_view pair : split_list(text)) {
    if (pair.empty()) continue;
    const size_t equals = pair.find('=');
    const std::string name(trimmed(pair.substr(0, equals)));
    const std::string value = percent_decoded(trimmed(pair.substr(equals + 1)));
    if (equals == std::string_view::npos || name.empty() || name.find_first_of(": ") != std::string::npos ||
        has_control_character(name + value)) {
      return invalid_argument(fmt::format("{} is not like NAME=VALUE,NAME=VALUE", variable));
    }
    pairs[name] = value;
  }
  return {};
}

Status read_otlp_variables(std::string_view collector, const Variables& get, TracerOptions& options) {
  const auto of_traces = [&](const std::string& name) {
    const std::string special = get("OTEL_EXPORTER_OTLP_TRACES_" + name);
    return special.empty() ? get("OTEL_EXPORTER_OTLP_" + name) : special;
  };
  const bool is_whole = collector.empty() && !get("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT").empty();
  const std::string url = collector.empty() ? of_traces("ENDPOINT") : std::string(collector);
  if (url.empty()) return {};
  if (collector.empty() && lower(of_traces("PROTOCOL")) == "grpc") {
    return invalid_argument("OTEL_EXPORTER_OTLP_PROTOCOL is grpc; use the collector's HTTP port and http/json");
  }
  options.ca_file = of_traces("CERTIFICATE");
  options.certificate_file = of_traces("CLIENT_CERTIFICATE");
  options.key_file = of_traces("CLIENT_KEY");
  FLUX_RETURN_IF_ERROR(read_pairs(of_traces("HEADERS"), "OTEL_EXPORTER_OTLP_HEADERS", options.headers));
  return read_collector_url(url, "/v1/traces", is_whole, options);
}

Status read_zipkin_variables(std::string_view collector, const Variables& get, TracerOptions& options) {
  options.format = TraceFormat::kZipkin;
  std::string url = collector.empty() ? get("OTEL_EXPORTER_ZIPKIN_ENDPOINT") : std::string(collector);
  if (url.empty()) url = "http://localhost";
  return read_collector_url(url, "/api/v2/spans", collector.empty(), options);
}

}  // namespace

Result<std::optional<TracerOptions>> tracer_options(std::string_view collector, const TracedProcess& process,
                                                    const Variables& variables) {
  const Variables get = [&](const std::string& name) { return std::string(trimmed(variables(name))); };
  collector = trimmed(collector);
  const std::string exporter = lower(get("OTEL_TRACES_EXPORTER"));
  const bool is_off = exporter == "none" || parse_switch(get("OTEL_SDK_DISABLED")).value_or(false);
  if (is_off && collector.empty()) return std::optional<TracerOptions>();
  const std::vector<std::string_view> exporters = split_list(exporter);
  const bool is_zipkin = std::ranges::count(exporters, "zipkin") > 0;
  if (collector.empty() && !is_zipkin && !exporters.empty() && std::ranges::count(exporters, "otlp") == 0) {
    return invalid_argument(fmt::format("OTEL_TRACES_EXPORTER is '{}'; expected otlp, zipkin or none", exporter));
  }
  TracerOptions options;
  FLUX_RETURN_IF_ERROR((is_zipkin ? read_zipkin_variables : read_otlp_variables)(collector, get, options));
  if (options.collector.host.empty()) return std::optional<TracerOptions>();
  options.resource = {{"service.name", process.service}, {"service.instance.id", process.instance}};
  FLUX_RETURN_IF_ERROR(read_pairs(get("OTEL_RESOURCE_ATTRIBUTES"), "OTEL_RESOURCE_ATTRIBUTES", options.resource));
  if (const std::string name = get("OTEL_SERVICE_NAME"); !name.empty()) options.resource["service.name"] = name;
  return std::optional(std::move(options));
}

}  // namespace flux::observe
