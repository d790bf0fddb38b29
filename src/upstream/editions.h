// Rewrites descriptors of Protobuf Editions for libprotobuf 3.21, which knows only proto2 and proto3.
#pragma once

namespace google::protobuf {
class FileDescriptorSet;
}

namespace flux::upstream {

// If a file has an edition, turns all files into proto2: it allows all that editions and proto3 do, and proto3 could
// not import its enums. The JSON of messages stays the same. The exception is a field with
// `features.message_encoding = DELIMITED`, which the translation cannot handle: a message that has one is refused.
void lower_editions(google::protobuf::FileDescriptorSet& files);

}  // namespace flux::upstream
