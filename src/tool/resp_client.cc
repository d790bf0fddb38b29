#include "tool/resp_client.h"

#include <fmt/core.h>

#include <utility>

namespace flux::tool {

Result<std::unique_ptr<RespClient>> RespClient::connect(env::Network& network, const env::Address& address,
                                                        Micros timeout, const Login& login) {
  FLUX_TRY(std::unique_ptr<Socket> socket, Socket::connect(network, address, timeout));
  std::unique_ptr<RespClient> client(new RespClient(std::move(socket)));
  if (!login.password.empty()) {
    FLUX_TRY(const RespReply welcome, client->call({"AUTH", login.user, login.password}));
    if (welcome.type == RespReply::Type::kError) return Status(ErrorCode::kUnauthenticated, welcome.text);
  }
  // A node in cluster mode would redirect the client. Older nodes do not know this command, and a user may lack the
  // right.
  FLUX_TRY(const RespReply answer, client->call({"FLUX.FORWARD", "yes"}));
  if (answer.type == RespReply::Type::kError && answer.text.find("unknown command") == std::string::npos &&
      !answer.text.starts_with("NOPERM")) {
    return Status(ErrorCode::kUnavailable, fmt::format("{}: {}", address.to_string(), answer.text));
  }
  return client;
}

Result<RespReply> RespClient::call(const std::vector<std::string>& arguments) {
  send({arguments.begin(), arguments.end()});
  return receive();
}

void RespClient::send(const std::vector<std::string_view>& arguments) {
  std::string request;
  append_request(request, arguments);
  socket_->write(request);
}

Result<RespReply> RespClient::receive() {
  if (2 * at_ >= buffer_.size()) buffer_.erase(0, std::exchange(at_, 0));
  history::ReplyScanner scanner;
  while (!scanner.advance(std::string_view(buffer_).substr(at_))) {
    FLUX_TRY(const std::string more, socket_->read());
    if (more.empty())
      return Status(ErrorCode::kOutcomeUnknown, "the connection was closed before the answer was complete");
    buffer_ += more;
  }
  RespReply reply;
  at_ += history::parse_reply(std::string_view(buffer_).substr(at_), reply);
  if (!scanner.is_invalid() && reply.type != RespReply::Type::kInvalid) return reply;
  return Status(ErrorCode::kCorruption, "the server does not answer in RESP");
}

void append_request(std::string& out, const std::vector<std::string_view>& arguments) {
  fmt::format_to(std::back_inserter(out), "*{}\r\n", arguments.size());
  for (const std::string_view argument : arguments) {
    fmt::format_to(std::back_inserter(out), "${}\r\n", argument.size());
    out.append(argument);
    out.append("\r\n");
  }
}

}  // namespace flux::tool
