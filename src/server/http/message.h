// Requests and answers, as the handlers of the HTTP door see them.
#pragma once

#include <absl/functional/any_invocable.h>

#include <boost/beast/http/fields.hpp>
#include <initializer_list>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "api/kv_service.h"
#include "api/limits.h"
#include "base/status.h"
#include "server/access/access.h"

namespace flux::server::access {
class Principal;
}  // namespace flux::server::access

namespace flux::server {
struct Policy;
}  // namespace flux::server

namespace flux::server::http {

// The path of a key is this and the key.
inline constexpr std::string_view kKeysPath = "/kv/";
// Likewise, for parts of a key.
inline constexpr std::string_view kPathsWithKey[] = {kKeysPath, "/fields/", "/field/", "/ttl/", "/type/"};
// A gateway also takes keys here, in the parameter `key`.
inline constexpr std::string_view kFormsPath = "/api/v1/kv";

// See long_request.h. The line has room for a key and a field's name or a cursor, with each byte escaped.
inline constexpr std::string_view kLongPath = "/long";
inline constexpr size_t kLongLineBytesMax = 8 * api::kKeyBytesMax;

struct Request {
  std::string method;
  std::string path;                          // decoded, without the query and the key
  std::optional<std::string> key;            // what follows one of kPathsWithKey, decoded: any bytes
  std::map<std::string, std::string> query;  // decoded
  boost::beast::http::fields headers;
  std::string body;
  std::optional<TraceContext> trace;
  access::Principal* principal = nullptr;  // valid as long as the Respond of the request
  const Policy* policy = nullptr;          // of its operation
  bool is_from_own_page = false;           // see browser_guard.h
  bool is_long = false;                    // see long_request.h

  // The sender of the request, for the audit stream.
  access::Client client() const;
  // The value of a header; nullopt if there is none. kInvalidArgument if it is empty or comes more than once.
  Result<std::optional<std::string>> header(std::string_view name) const;
  // A parameter of the query that is a number without a sign; `otherwise` if there is none.
  Result<uint64_t> number(const std::string& name, uint64_t otherwise) const;
  // Refuses parameters in the query that are none of these.
  Status check_parameters(std::initializer_list<std::string_view> known) const;
  // Whether a script or form of a web page other than the console has made the request. Browsers name the page in each
  // request that could change something.
  bool is_from_page() const { return !is_from_own_page && headers.count("Origin") > 0; }
};

// Takes the next piece of a body; an empty one ends it.
using TakePiece = absl::AnyInvocable<void(std::string piece)>;
// Makes the next piece, now or later on the same loop. It is asked again when the client has taken most of the last
// one, and destroyed at the end of the body, or when the client is gone.
using NextPiece = absl::AnyInvocable<void(TakePiece take)>;

struct Response {
  int status = 200;
  std::string content_type = "application/json";
  std::vector<std::pair<std::string_view, std::string>> headers = {};  // more headers, with names that live forever
  std::string body = {};
  NextPiece more = {};  // if set, the body goes on with these pieces
  // If set, the door makes the body from it.
  std::optional<Status> error = {};
  api::Stages stages = {};
};

using Respond = absl::AnyInvocable<void(Response)>;

// Splits and decodes a request target. kInvalidArgument: it has malformed escapes, or control characters where no key
// may be.
Status parse_target(std::string_view target, Request& request);

// Adds the fields of a query or of a form (application/x-www-form-urlencoded). `any_bytes`: values may have control
// characters.
Status parse_fields(std::string_view text, bool any_bytes, std::map<std::string, std::string>& fields);

// The answer to a request that failed.
Response error_response(const Status& status);
// Its body. `request_id` helps to find the request in the logs of several programs.
std::string error_body(const Status& status, std::string_view request_id);
// The same as one line, for bodies that come in pieces.
std::string error_line(const Status& status);

}  // namespace flux::server::http
