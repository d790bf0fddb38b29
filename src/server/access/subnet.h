// A range of IP addresses in CIDR notation (RFC 4632), such as 10.0.0.0/8, or a single address.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

#include "base/status.h"

namespace flux::server::access {

class Subnet {
 public:
  // kInvalidArgument says what is allowed.
  static Result<Subnet> parse(std::string_view text);
  // `address`: HOST:PORT.
  bool contains(std::string_view address) const;

 private:
  std::array<uint8_t, 16> bytes_{};  // IPv4 addresses are mapped into IPv6
  size_t bits_ = 0;
};

}  // namespace flux::server::access
