#include "client/blocking/http_client.h"

#include <absl/strings/ascii.h>
#include <absl/strings/escaping.h>
#include <fmt/core.h>

#include <boost/asio/buffer.hpp>
#include <boost/beast/http.hpp>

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

Result<HttpReply> http(env::Network& network, const env::Address& address, std::string_view method,
                       std::string_view path, std::string_view body, Micros timeout, const Login& login,
                       std::string_view headers) {
  namespace beast = boost::beast::http;
  FLUX_TRY(const std::unique_ptr<Socket> socket, Socket::connect(network, address, timeout));
  const auto lost = [&](const std::string& why) {
    return Status(ErrorCode::kOutcomeUnknown, fmt::format("{}: {}", address.to_string(), why));
  };
  socket->write(
      fmt::format("{} {} HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n{}{}Content-Type: "
                  "application/json\r\nContent-Length: {}\r\n\r\n{}",
                  method, path, address.to_string(), authorization(login), headers, body.size(), body));
  beast::response_parser<beast::string_body> parser;
  parser.eager(true);
  std::string received;
  boost::system::error_code error;
  while (!parser.is_done()) {
    const Result<std::string> more = socket->read();
    if (!more.ok()) return lost(more.status().message());
    if (more->empty()) return lost("the connection was closed before the answer was complete");
    received += *more;
    const size_t taken = parser.put(boost::asio::buffer(received), error);
    received.erase(0, taken);
    if (error && error != beast::error::need_more) {
      return Status(ErrorCode::kCorruption, fmt::format("{} does not answer in HTTP", address.to_string()));
    }
  }
  return HttpReply{.status = static_cast<int>(parser.get().result_int()),
                   .body = parser.get().body(),
                   .etag = parser.get()[beast::field::etag]};
}

}  // namespace flux::client
