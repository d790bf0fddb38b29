// Checks an encoded protobuf message. libprotobuf's translation to JSON trusts its input: it accepts truncated
// messages, and follows google.protobuf.Any to any depth.
#pragma once

#include <google/protobuf/descriptor.h>

#include <string_view>

namespace flux::upstream {

// Whether the bytes are a message of this type that is nested at most 64 deep. Unknown fields are allowed; the groups
// of proto2 are not.
bool is_well_formed(const google::protobuf::Descriptor& type, std::string_view bytes, int depth = 0);

}  // namespace flux::upstream
