// The bodies of etcd's JSON gateway: protobuf's mapping, with the fields' own names.
#pragma once

#include <google/protobuf/message.h>

#include <string>
#include <vector>

#include "rpc/call.h"

namespace flux::server::etcd {

// Returns the messages of a body, as protobuf's bytes. A body without one has an empty one. Unknown fields are ignored.
Result<std::vector<std::string>> read_json(std::string_view body, const google::protobuf::Message& type);
std::string write_json(const std::string& message, const google::protobuf::Message& type);

int http_status_of(rpc::Code code);
std::string error_json(const rpc::CallStatus& status);
// The last line of a stream that has failed.
std::string stream_error_json(const rpc::CallStatus& status);

}  // namespace flux::server::etcd
