// The mapping of HTTP headers to gRPC metadata, and of failed calls to HTTP answers.
#pragma once

#include <string>
#include <string_view>

#include "rpc/channel.h"
#include "server/http/message.h"

namespace flux::upstream {

// Returns the trace context, and `x` for each header Grpc-Metadata-X. Drops the names that belong to the transport or
// claim an identity. kInvalidArgument for a name or value that gRPC does not allow.
Result<rpc::Metadata> metadata_of(const server::http::Request& request);

// The answer to a failed call. A status of the server maps as in google/rpc/code.proto. Otherwise: 503 or 429 if the
// call never began, 504 if its time is over, and 502 for all others.
server::http::Response failure_response(std::string_view upstream, const rpc::CallEnd& end);
// The same as the last line of a stream.
std::string failure_line(std::string_view upstream, const rpc::CallEnd& end);

}  // namespace flux::upstream
