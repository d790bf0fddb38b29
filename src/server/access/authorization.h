// Reads the header `authorization` of HTTP and gRPC: "Basic BASE64(user:password)" (RFC 7617) or "Bearer TOKEN" (RFC
// 6750).
#pragma once

#include <string>
#include <string_view>

#include "base/status.h"

namespace flux::server::access {

struct Credentials {
  std::string user;  // empty: the secret is a token, which tells the user
  std::string secret;

  // Longer credentials belong to nobody. Strangers could make logins that wait fill the memory with them.
  bool is_too_long() const { return user.size() + secret.size() > 4096; }
};

inline Status wrong_secret() {
  return {ErrorCode::kUnauthenticated, "invalid username-password pair or user is disabled."};
}

// kInvalidArgument: the header is neither. The message does not repeat it.
Result<Credentials> parse_authorization(std::string_view header);

}  // namespace flux::server::access
