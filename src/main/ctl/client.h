// A blocking RESP client for fluxctl: one request, one answer, with a time limit.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "client/blocking/http_client.h"

namespace flux::main::ctl {

using client::http;
using client::HttpReply;
using client::Login;
using client::Socket;

// A RESP2 value.
struct RespValue {
  enum class Kind : uint8_t { kSimple, kError, kInteger, kBulk, kNull, kArray };
  Kind kind = Kind::kNull;
  std::string text;     // kSimple, kError, kBulk
  int64_t integer = 0;  // kInteger
  std::vector<RespValue> items;
};

class RespClient {
 public:
  static Result<std::unique_ptr<RespClient>> connect(env::Network& network, const env::Address& address, Micros timeout,
                                                     const Login& login = {});
  // An error reply is returned as kError, not as a Status.
  Result<RespValue> call(const std::vector<std::string>& arguments);
  // For a server that is greeted in another way.
  explicit RespClient(std::unique_ptr<Socket> socket) : socket_(std::move(socket)) {}
  // For a pipeline: receive() sends the requests so far, and returns the next answer.
  void send(const std::vector<std::string_view>& arguments);
  Result<RespValue> receive();

 private:
  Result<RespValue> read_value(int depth);
  Result<std::string> read_line();
  Status fill();

  std::unique_ptr<Socket> socket_;
  std::string buffer_;
  size_t at_ = 0;
};

// Appends a request in RESP.
void append_request(std::string& out, const std::vector<std::string_view>& arguments);

// Returns the end of the reply that begins at data[at], without building a value; 0 if the reply is not complete,
// SIZE_MAX if it is not RESP. Sets `error` if the reply is an error.
size_t skip_reply(std::string_view data, size_t at, bool& error);

}  // namespace flux::main::ctl
