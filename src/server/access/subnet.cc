#include "server/access/subnet.h"

#include <arpa/inet.h>
#include <fmt/core.h>

#include "base/text.h"
#include "env/net.h"

namespace flux::server::access {

Result<Subnet> Subnet::parse(std::string_view text) {
  const size_t slash = text.find('/');
  const std::string host(text.substr(0, slash));
  const bool is_v4 = host.find(':') == std::string::npos;
  const int64_t bits_max = is_v4 ? 32 : 128;
  const int64_t bits = slash == std::string_view::npos ? bits_max : parse_integer(text.substr(slash + 1)).value_or(-1);
  Subnet subnet;
  const std::string mapped = is_v4 ? "::ffff:" + host : host;
  if (bits < 0 || bits > bits_max || inet_pton(AF_INET6, mapped.c_str(), subnet.bytes_.data()) != 1) {
    return invalid_argument(fmt::format("'{}' is neither an IP address nor a range such as 10.0.0.0/8", text));
  }
  subnet.bits_ = static_cast<size_t>(128 - bits_max + bits);
  return subnet;
}

bool Subnet::contains(std::string_view address) const {
  const Result<env::Address> parsed = env::Address::parse(address);
  const Result<Subnet> other = parsed.ok() ? parse(parsed->host) : parsed.status();
  if (!other.ok()) return false;
  for (size_t bit = 0; bit < bits_; ++bit) {
    if (((bytes_[bit / 8] ^ other->bytes_[bit / 8]) & (0x80 >> (bit % 8))) != 0) return false;
  }
  return true;
}

}  // namespace flux::server::access
