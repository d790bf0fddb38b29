#include "main/common_options.h"

#include <algorithm>

namespace flux::main {

env::EndpointTls tls_by(const Settings& settings, std::string_view flag) {
  return {.is_on = !settings.get(std::string(flag.substr(2))).empty(), .setting = flag};
}

Result<env::Address> listen_address(const Settings& settings, const std::string& name) {
  const env::EndpointTls tls = tls_by(settings, name.ends_with("-peer") ? "--peer-tls-cert" : "--tls-cert");
  Result<env::Address> address = env::parse_endpoint(settings.get(name), tls);
  if (!address.ok()) return address.status().with("--" + name);
  return address;
}

Result<std::vector<env::Address>> address_list(const Settings& settings, const std::string& name,
                                               env::EndpointTls tls) {
  Result<std::vector<env::Address>> all = env::parse_endpoint_list(settings.get(name), tls);
  if (!all.ok()) return all.status().with("--" + name);
  return all;
}

std::vector<std::string> names_in(const Settings& settings, const std::string& name) {
  const std::string text = settings.get(name);
  const std::vector<std::string_view> names = split_list(text);
  return {names.begin(), names.end()};
}

Result<env::Address> advertised(const Settings& settings, const std::string& door) {
  const std::string name = settings.given("advertise-" + door) ? "advertise-" + door : "listen-" + door;
  FLUX_TRY(env::Address address, listen_address(settings, name));
  if (address.host == "0.0.0.0" || address.host == "::") {
    return Status(
        ErrorCode::kInvalidArgument,
        fmt::format("--listen-{} means every address of this machine; set --advertise-{} to the HOST:PORT where "
                    "others reach it",
                    door, door));
  }
  return address;
}

Result<api::Site> site_of(const Settings& settings) {
  const api::Site site{.region = settings.get("region"), .zone = settings.get("zone")};
  if (Status status = api::Site{.region = site.region, .zone = {}}.validate(); !status.ok())
    return status.with("--region");
  if (Status status = site.validate(); !status.ok()) return status.with("--zone");
  return site;
}

Result<uint64_t> worker_count(const Settings& settings, const Resources& resources) {
  constexpr uint64_t kWorkersMax = 256;
  if (settings.word("workers") == "auto") return std::min(resources.processors, kWorkersMax);
  Result<uint64_t> count = settings.number("workers", 1, kWorkersMax);
  if (!count.ok()) return invalid_argument(count.status().message() + ", or auto");
  return count;
}

Result<LogOptions> log_options(const Settings& settings) {
  const Result<log::Level> level = log::parse_level(settings.get("log-level"));
  if (!level.ok()) return level.status().with("--log-level");
  const Result<log::Format> format = log::parse_format(settings.get("log-format"));
  if (!format.ok()) return format.status().with("--log-format");
  return LogOptions{.level = *level, .format = *format};
}

}  // namespace flux::main
