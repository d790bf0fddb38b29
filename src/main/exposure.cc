#include "main/exposure.h"

#include <fmt/core.h>

namespace flux::main {

bool is_loopback(const std::string& host) { return host == "localhost" || host == "::1" || host.starts_with("127."); }

Status check_exposure(const std::vector<env::Address>& listen, const Protection& protection) {
  if (protection.has_tls && protection.has_password) return {};
  for (const env::Address& address : listen) {
    if (is_loopback(address.host)) continue;
    return Status(
        ErrorCode::kInvalidArgument,
        fmt::format("{} can be reached from other machines, but this server has no {}: set {}, or --insecure yes "
                    "if the network keeps strangers out (docs/operations/security.md)",
                    address.to_string(), protection.has_password ? "TLS" : "password",
                    protection.has_password ? "up TLS" : "--password-file"));
  }
  return {};
}

}  // namespace flux::main
