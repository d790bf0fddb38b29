#include "main/common_options.h"

#include <cstdlib>

namespace flux::main {

std::vector<std::string> split_commas(const std::string& text) {
  std::vector<std::string> parts;
  size_t start = 0;
  while (start <= text.size() && !text.empty()) {
    const size_t end = std::min(text.find(',', start), text.size());
    parts.push_back(text.substr(start, end - start));
    start = end + 1;
  }
  return parts;
}

Result<env::Address> listen_address(const Settings& settings, const std::string& name) {
  Result<env::Address> address = env::Address::parse(settings.get(name));
  if (!address.ok()) return address.status().with("--" + name);
  return address;
}

Result<std::vector<env::Address>> address_list(const Settings& settings, const std::string& name) {
  std::vector<env::Address> all;
  for (const std::string& text : split_commas(settings.get(name))) {
    Result<env::Address> address = env::Address::parse(text);
    if (!address.ok()) return address.status().with("--" + name);
    all.push_back(std::move(address).value());
  }
  return all;
}

Result<env::Address> advertised(const Settings& settings, const std::string& door) {
  const std::string name = settings.given("advertise-" + door) ? "advertise-" + door : "listen-" + door;
  Result<env::Address> address = env::Address::parse(settings.get(name));
  if (!address.ok()) return address.status().with("--" + name);
  if (address->host == "0.0.0.0" || address->host == "::") {
    return Status(
        ErrorCode::kInvalidArgument,
        fmt::format("--listen-{} means every address of this machine; set --advertise-{} to the HOST:PORT where "
                    "others reach it",
                    door, door));
  }
  return address;
}

Result<std::optional<observe::TracerOptions>> trace_options(const Settings& settings) {
  std::string collector = settings.get("trace-collector");
  if (const char* standard = std::getenv("OTEL_EXPORTER_OTLP_ENDPOINT"); collector.empty() && standard != nullptr) {
    collector = standard;
  }
  if (collector.empty()) return std::optional<observe::TracerOptions>();
  Result<observe::TracerOptions> traces = observe::parse_collector(collector);
  if (!traces.ok()) return traces.status().with("--trace-collector");
  traces->node = settings.get("name");
  return std::optional(std::move(traces).value());
}

Result<LogOptions> log_options(const Settings& settings) {
  const Result<log::Level> level = log::parse_level(settings.get("log-level"));
  if (!level.ok()) return level.status().with("--log-level");
  const Result<log::Format> format = log::parse_format(settings.get("log-format"));
  if (!format.ok()) return format.status().with("--log-format");
  return LogOptions{.level = *level, .format = *format};
}

}  // namespace flux::main
