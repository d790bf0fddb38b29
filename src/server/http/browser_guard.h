// Keeps web pages other than the console away from a node (docs/design/0028-console.md).
//
// A page can make a browser send requests to any address, also to a node without a password. It cannot read the
// answers, unless it lets its own host name point at the node. So a browser must use one of the node's names, and must
// show that the console has made a request before that request may have an effect.
#pragma once

#include <boost/beast/http/fields.hpp>
#include <span>
#include <string>

#include "server/http/openapi.h"

namespace flux::server::http {

enum class Sender : uint8_t {
  kProgram,
  kBrowser,  // for its user or for any page
  kOwnPage,  // the console
};

// kPermissionDenied: the request must not be served. `operation` may be null. `host_names` are in lower case; addresses
// and localhost are always allowed.
Result<Sender> check_sender(std::string_view method, const boost::beast::http::fields& headers,
                            const Operation* operation, std::span<const std::string> host_names);

// Header lines for every answer to a browser: no other page may embed it.
inline constexpr std::string_view kBrowserHeaders =
    "Cross-Origin-Resource-Policy: same-origin\r\nX-Frame-Options: DENY\r\n";

}  // namespace flux::server::http
