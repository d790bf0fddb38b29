// The descriptors of the service t.S, for tests.
#pragma once

#include <google/protobuf/descriptor.pb.h>
#include <google/protobuf/text_format.h>

#include "base/check.h"

namespace flux::upstream::testing {

inline google::protobuf::FileDescriptorSet files_of(const std::string& text) {
  google::protobuf::FileDescriptorSet files;
  FLUX_CHECK(google::protobuf::TextFormat::ParseFromString(text, &files));
  return files;
}

inline google::protobuf::FileDescriptorSet sample_files() {
  return files_of(R"(
    file { name: "s" package: "t" syntax: "proto3" dependency: "m"
      service { name: "S"
        method { name: "Echo" input_type: "M" output_type: "M" }
        method { name: "Down" input_type: "M" output_type: "M" server_streaming: true }
        method { name: "Up" input_type: "M" output_type: "M" client_streaming: true } } }
    file { name: "m" package: "t" syntax: "proto3"
      dependency: ["google/protobuf/any.proto", "google/protobuf/struct.proto", "google/protobuf/timestamp.proto"]
      message_type { name: "M"
        field { name: "n" number: 1 type: TYPE_INT64 }
        field { name: "any" number: 2 type_name: ".google.protobuf.Any" }
        field { name: "list" number: 3 type: TYPE_INT32 label: LABEL_REPEATED }
        field { name: "value" number: 4 type_name: ".google.protobuf.Value" }
        field { name: "time" number: 5 type_name: ".google.protobuf.Timestamp" } } })");
}

}  // namespace flux::upstream::testing
