// The encoding of gRPC's messages and header fields as in "gRPC over HTTP2" of the gRPC project.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/status.h"
#include "base/types.h"

namespace flux::rpc {

// A message has this in front: one byte that says whether it is compressed, and its length, big endian.
inline constexpr size_t kPrefixBytes = 5;

struct Framed {
  bool compressed = false;
  std::string_view bytes;
};

// Returns the first message of `in`, or nullopt if it is not complete. kTooLarge if it has more than `bytes_max`,
// kInvalidArgument if the prefix is malformed.
Result<std::optional<Framed>> first_message(std::string_view in, size_t bytes_max);

void append_prefix(std::string& out, size_t message_bytes);

// Expands a message that was compressed with gzip or deflate. kTooLarge if the result has more than `bytes_max`.
Result<std::string> decompress(std::string_view bytes, size_t bytes_max);

// The value of grpc-timeout, such as "200m" for milliseconds. nullopt if it is malformed.
std::optional<Micros> parse_timeout(std::string_view text);

// The value of grpc-message: at most 1 KiB of the text, with percent escapes.
std::string escape_message(std::string_view text);
// The reverse. Malformed escapes stay as they are; a result that is not UTF-8 is escaped again.
std::string unescape_message(std::string_view text);

}  // namespace flux::rpc
