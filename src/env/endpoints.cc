#include "env/endpoints.h"

#include <fmt/core.h>

#include "base/text.h"
#include "base/values.h"

namespace flux::env {

Result<Address> parse_endpoint(std::string_view text, EndpointTls tls) {
  std::string_view rest = trimmed(text);
  // This error does not quote the text, which may have a password.
  if (rest.find('@') != std::string_view::npos) return invalid_argument("an address names a user; expected HOST:PORT");
  const auto bad = [&](std::string_view why) { return invalid_argument(fmt::format("'{}' {}", trimmed(text), why)); };
  if (const size_t end = rest.find("://"); end != std::string_view::npos) {
    const std::string scheme = lower(rest.substr(0, end));
    rest.remove_prefix(end + 3);
    if (scheme == "https" || scheme == "rediss" || scheme == "grpcs" || scheme == "tls") {
      if (!tls.is_on && tls.setting.empty())
        return bad("asks for TLS, which only certificates turn on; write HOST:PORT");
      if (!tls.is_on) return bad(fmt::format("asks for TLS, which needs {}", tls.setting));
    } else if (scheme != "http" && scheme != "redis" && scheme != "grpc" && scheme != "tcp") {
      return bad("has an unknown scheme; expected HOST:PORT");
    }
  }
  if (rest.ends_with('/')) rest.remove_suffix(1);
  if (rest.find_first_of("/ \t\r\n") != std::string_view::npos) return bad("has a path or a space; expected HOST:PORT");
  return Address::parse(rest);
}

Result<std::vector<Address>> parse_endpoint_list(std::string_view text, EndpointTls tls) {
  std::vector<Address> all;
  for (const std::string_view part : split_list(text)) {
    FLUX_TRY(Address address, parse_endpoint(part, tls));
    all.push_back(std::move(address));
  }
  return all;
}

}  // namespace flux::env
