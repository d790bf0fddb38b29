// One request to the HTTP port of a node and its answer, on a connection that may serve further ones.
#pragma once

#include <initializer_list>

#include "client/blocking/http_client.h"

namespace flux::client {

struct HttpRequest {
  std::string_view method;
  std::string_view path;
  std::string headers;                           // more lines, each with its end
  std::initializer_list<std::string_view> body;  // in pieces, which are not copied together
};

struct HttpAnswer {
  HttpReply reply;
  bool stays_open = false;
};

// kOutcomeUnknown: there is no answer. kCorruption: the peer does not answer in HTTP.
Result<HttpAnswer> exchange(Socket& socket, const env::Address& node, const Login& login, const HttpRequest& request);

}  // namespace flux::client
