// Parses the addresses that people type: HOST:PORT, perhaps with spaces around it, or copied from a URL.
#pragma once

#include <string_view>
#include <vector>

#include "env/net.h"

namespace flux::env {

// Whether the connections to an endpoint use TLS. An endpoint with "https://" is refused if they do not, so that
// nobody sends plain text by mistake.
struct EndpointTls {
  bool is_on = false;
  std::string_view setting;  // that turns TLS on, for the error; may be empty
};

// Takes "host:port" and "scheme://host:port/". The message of kInvalidArgument says what is wrong.
Result<Address> parse_endpoint(std::string_view text, EndpointTls tls = {});
// The same for a list with commas. A blank text is an empty list.
Result<std::vector<Address>> parse_endpoint_list(std::string_view text, EndpointTls tls = {});

}  // namespace flux::env
