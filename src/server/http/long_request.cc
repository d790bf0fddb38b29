#include "server/http/long_request.h"

#include <fmt/core.h>

#include "server/http/routes.h"

namespace flux::server::http {

Result<const Operation*> unwrap_long_request(const Operations& operations, Request& request) {
  const size_t line_end = std::string_view(request.body).substr(0, kLongLineBytesMax).find('\n');
  const std::string line = request.body.substr(0, line_end == std::string::npos ? 0 : line_end);
  const std::string method = line.substr(0, line.find(' '));
  if (method == line || (method != "GET" && method != "PUT" && method != "DELETE")) {
    return invalid_argument(
        fmt::format("the body must begin with a line of up to {} bytes: GET, PUT or DELETE, a space, and a target",
                    kLongLineBytesMax));
  }
  request.method = method;
  request.query.clear();
  request.is_long = true;
  request.body.erase(0, line_end + 1);
  FLUX_RETURN_IF_ERROR(parse_target(std::string_view(line).substr(method.size() + 1), request));
  const Operation* const operation = find_operation(operations, request);
  if (operation != nullptr && request.body.size() > operation->body_bytes_max) {
    return Status(ErrorCode::kTooLarge, fmt::format("the body is larger than {} bytes", operation->body_bytes_max));
  }
  return operation;
}

}  // namespace flux::server::http
