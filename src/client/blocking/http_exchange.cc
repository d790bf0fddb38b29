#include "client/blocking/http_exchange.h"

#include <fmt/core.h>

#include <boost/asio/buffer.hpp>
#include <boost/beast/http.hpp>

#include "api/limits.h"

namespace flux::client {

Result<HttpAnswer> exchange(Socket& socket, const env::Address& node, const Login& login, const HttpRequest& request) {
  namespace beast = boost::beast::http;
  const std::string host = node.to_string();
  size_t body_bytes = 0;
  for (const std::string_view piece : request.body) body_bytes += piece.size();
  socket.write(fmt::format("{} {} HTTP/1.1\r\nHost: {}\r\n{}{}Content-Length: {}\r\n\r\n", request.method, request.path,
                           host, authorization(login), request.headers, body_bytes));
  for (const std::string_view piece : request.body) socket.write(piece);
  beast::response_parser<beast::string_body> parser;
  parser.eager(true);
  parser.body_limit(api::kLargeFrameBytesMax);
  for (std::string received; !parser.is_done();) {
    Result<std::string> more = socket.read();
    if (!more.ok() || more->empty()) {
      const std::string why =
          more.ok() ? "the connection was closed before the answer was complete" : more.status().message();
      return Status(ErrorCode::kOutcomeUnknown, fmt::format("{}: {}", host, why));
    }
    received = received.empty() ? std::move(more).value() : received + *more;
    boost::system::error_code error;
    received.erase(0, parser.put(boost::asio::buffer(received), error));
    if (error && error != beast::error::need_more)
      return Status(ErrorCode::kCorruption, fmt::format("{} does not answer in HTTP", host));
  }
  return HttpAnswer{.reply = {.status = static_cast<int>(parser.get().result_int()),
                              .body = std::move(parser.get().body()),
                              .etag = parser.get()[beast::field::etag]},
                    .stays_open = parser.keep_alive()};
}

Result<HttpReply> http(env::Network& network, const env::Address& address, std::string_view method,
                       std::string_view path, std::string_view body, Micros timeout, const Login& login,
                       std::string_view headers) {
  FLUX_TRY(const std::unique_ptr<Socket> socket, Socket::connect(network, address, timeout));
  const std::string lines = fmt::format("Connection: close\r\nContent-Type: application/json\r\n{}", headers);
  FLUX_TRY(HttpAnswer answer, exchange(*socket, address, login, {method, path, lines, {body}}));
  return std::move(answer.reply);
}

}  // namespace flux::client
