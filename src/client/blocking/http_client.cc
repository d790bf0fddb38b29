#include "client/blocking/http_client.h"

#include <absl/strings/ascii.h>
#include <absl/strings/escaping.h>
#include <fmt/core.h>

#include "env/endpoints.h"

namespace flux::client {

Result<std::vector<env::Address>> parse_endpoints(const std::string& all) {
  FLUX_TRY(std::vector<env::Address> out, env::parse_endpoint_list(all));
  if (out.empty()) return invalid_argument("no address is given; expected HOST:PORT");
  return out;
}

std::string authorization(const Login& login) {
  if (login.password.empty()) return {};
  return fmt::format("Authorization: Basic {}\r\n", absl::Base64Escape(login.user + ":" + login.password));
}

std::string url_escaped(std::string_view text) {
  std::string out;
  for (const char c : text) {
    const bool is_plain = absl::ascii_isalnum(static_cast<unsigned char>(c)) || c == '-' || c == '_' || c == '.';
    out += is_plain ? std::string(1, c) : fmt::format("%{:02X}", static_cast<unsigned char>(c));
  }
  return out;
}

}  // namespace flux::client
