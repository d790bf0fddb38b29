// The format of data between two nodes.
//
//   frame    size (4): bytes after these eight | crc32c of them (4) | message...
//   message  type (1) | request id (varint; 0: neither a call nor a reply) | size (varint) | body
//
// The messages that one node sends to another in one turn of a loop share one frame: one length, one checksum, one
// system call. Integers are little-endian.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/codec.h"
#include "base/status.h"

namespace flux::net {

inline constexpr size_t kFrameHeaderBytes = 8;
inline constexpr size_t kMessageHeaderBytesMax = 1 + 10 + 10;

// The body of a message in three pieces, so that its sender need not copy large bytes to put a few around them.
struct Body {
  std::string_view head = {};
  std::string_view middle;
  std::string_view tail = {};
  size_t size() const { return head.size() + middle.size() + tail.size(); }
  void append_to(std::string& out) const;
};

// Appends messages to one frame at the end of a string, which may contain earlier frames. Call finish() before sending
// the bytes.
class FrameWriter {
 public:
  explicit FrameWriter(std::string& out) : out_(out) {}

  void message(uint8_t type, uint64_t request_id, std::string_view body) {
    message_of_pieces(type, request_id, {.middle = body});
  }
  void message_of_pieces(uint8_t type, uint64_t request_id, const Body& body);
  bool open() const { return open_; }
  // The size of the messages in the open frame.
  size_t bytes() const { return open_ ? out_.size() - start_ - kFrameHeaderBytes : 0; }
  void finish();

 private:
  std::string& out_;
  size_t start_ = 0;
  bool open_ = false;
};

struct FrameMessage {
  uint8_t type = 0;
  uint64_t request_id = 0;
  std::string_view body;
};

// Finds one frame at the front of the received data. Returns its size, or 0 if it is not complete yet. Errors:
// kCorruption (wrong checksum, no messages), kTooLarge (over `frame_bytes_max`). `messages` points into `data`.
Result<size_t> take_frame(std::string_view data, size_t frame_bytes_max, std::string_view& messages);

// Removes the next message from the front of a frame's messages.
Status take_message(std::string_view& messages, FrameMessage& message);

}  // namespace flux::net
