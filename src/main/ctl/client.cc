#include "main/ctl/client.h"

#include <fmt/core.h>

#include <charconv>
#include <utility>

namespace flux::main::ctl {

Result<std::unique_ptr<RespClient>> RespClient::connect(env::Network& network, const env::Address& address,
                                                        Micros timeout, const Login& login) {
  FLUX_TRY(std::unique_ptr<Socket> socket, Socket::connect(network, address, timeout));
  std::unique_ptr<RespClient> client(new RespClient(std::move(socket)));
  if (!login.password.empty()) {
    FLUX_TRY(const RespValue welcome, client->call({"AUTH", login.user, login.password}));
    if (welcome.kind == RespValue::Kind::kError) return Status(ErrorCode::kUnauthenticated, welcome.text);
  }
  // A node in cluster mode would redirect the client. Older nodes do not know this command, and a user may lack the
  // right.
  FLUX_TRY(const RespValue answer, client->call({"FLUX.FORWARD", "yes"}));
  if (answer.kind == RespValue::Kind::kError && answer.text.find("unknown command") == std::string::npos &&
      !answer.text.starts_with("NOPERM")) {
    return Status(ErrorCode::kUnavailable, fmt::format("{}: {}", address.to_string(), answer.text));
  }
  return client;
}

Result<RespValue> RespClient::call(const std::vector<std::string>& arguments) {
  send({arguments.begin(), arguments.end()});
  return receive();
}

void RespClient::send(const std::vector<std::string_view>& arguments) {
  std::string request;
  append_request(request, arguments);
  socket_->write(request);
}

Result<RespValue> RespClient::receive() {
  if (2 * at_ >= buffer_.size()) buffer_.erase(0, std::exchange(at_, 0));
  return read_value(0);
}

Status RespClient::fill() {
  FLUX_TRY(const std::string more, socket_->read());
  if (more.empty())
    return Status(ErrorCode::kOutcomeUnknown, "the connection was closed before the answer was complete");
  buffer_ += more;
  return {};
}

Result<std::string> RespClient::read_line() {
  size_t end = buffer_.find("\r\n", at_);
  while (end == std::string::npos) {
    FLUX_RETURN_IF_ERROR(fill());
    end = buffer_.find("\r\n", at_);
  }
  std::string line = buffer_.substr(at_, end - at_);
  at_ = end + 2;
  return line;
}

Result<RespValue> RespClient::read_value(int depth) {
  FLUX_TRY(const std::string line, read_line());
  const auto not_resp = [] { return Status(ErrorCode::kCorruption, "the server does not answer in RESP"); };
  if (line.empty() || depth > 8) return not_resp();
  const std::string rest = line.substr(1);
  RespValue value;
  if (line[0] == '+' || line[0] == '-') {
    value.kind = line[0] == '+' ? RespValue::Kind::kSimple : RespValue::Kind::kError;
    value.text = rest;
    return value;
  }
  const auto [stop, failed] = std::from_chars(rest.data(), rest.data() + rest.size(), value.integer);
  if (failed != std::errc()) return not_resp();
  if (line[0] == ':') {
    value.kind = RespValue::Kind::kInteger;
  } else if (value.integer < 0) {
    value.kind = RespValue::Kind::kNull;
  } else if (line[0] == '$') {
    const auto size = static_cast<size_t>(value.integer);
    while (buffer_.size() - at_ < size + 2) FLUX_RETURN_IF_ERROR(fill());
    value.kind = RespValue::Kind::kBulk;
    value.text = buffer_.substr(at_, size);
    at_ += size + 2;
  } else if (line[0] == '*') {
    value.kind = RespValue::Kind::kArray;
    for (int64_t i = 0; i < value.integer; ++i) {
      FLUX_TRY(RespValue item, read_value(depth + 1));
      value.items.push_back(std::move(item));
    }
  } else {
    return not_resp();
  }
  return value;
}

void append_request(std::string& out, const std::vector<std::string_view>& arguments) {
  fmt::format_to(std::back_inserter(out), "*{}\r\n", arguments.size());
  for (const std::string_view argument : arguments) {
    fmt::format_to(std::back_inserter(out), "${}\r\n", argument.size());
    out.append(argument);
    out.append("\r\n");
  }
}

size_t skip_reply(std::string_view data, size_t at, bool& error) {
  const size_t end = data.find('\n', at);
  if (end == std::string_view::npos) return 0;
  const char type = data[at];
  error = type == '-';
  if (type == '+' || type == '-' || type == ':' || type == '_') return end + 1;
  int64_t size = 0;
  const auto [stop, failed] = std::from_chars(data.data() + at + 1, data.data() + end, size);
  if (failed != std::errc() || (type != '$' && type != '*')) return SIZE_MAX;
  size_t next = end + 1;
  if (type == '$') {
    if (size >= 0) next += static_cast<size_t>(size) + 2;
    return next <= data.size() ? next : 0;
  }
  for (int64_t i = 0; i < size; ++i) {
    bool ignored = false;
    next = skip_reply(data, next, ignored);
    if (next == 0 || next == SIZE_MAX) return next;
  }
  return next;
}

}  // namespace flux::main::ctl
