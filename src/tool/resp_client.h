// A blocking RESP client for the tools: one request, one answer, with a time limit.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "client/blocking/http_client.h"
#include "history/resp_reply.h"

namespace flux::tool {

using client::Login;
using client::Socket;
using history::RespReply;

class RespClient {
 public:
  static Result<std::unique_ptr<RespClient>> connect(env::Network& network, const env::Address& address, Micros timeout,
                                                     const Login& login = {});
  // An error reply is returned as kError, not as a Status.
  Result<RespReply> call(const std::vector<std::string>& arguments);
  // For a server that is greeted in another way.
  explicit RespClient(std::unique_ptr<Socket> socket) : socket_(std::move(socket)) {}
  // For a pipeline: receive() sends the requests so far, and returns the next answer.
  void send(const std::vector<std::string_view>& arguments);
  Result<RespReply> receive();

 private:
  std::unique_ptr<Socket> socket_;
  std::string buffer_;
  size_t at_ = 0;
};

// Appends a request in RESP.
void append_request(std::string& out, const std::vector<std::string_view>& arguments);

}  // namespace flux::tool
