// Replies as the tools and the clients of a checked load read them: RESP2, and the nulls, maps and pushes of RESP3.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace flux::history {

struct RespReply {
  // kInvalid: the bytes are not RESP. A map is the array of its keys and values.
  enum class Type : uint8_t { kNull, kSimple, kError, kInteger, kBulk, kArray, kPush, kInvalid };
  Type type = Type::kNull;
  std::string text;  // kInteger: the digits
  std::vector<RespReply> items;
  int64_t integer = 0;  // kInteger
};

// Reads the reply at the beginning of `data`, and returns its size; 0 if it is not complete. A reply of type kInvalid
// takes all of `data`.
size_t parse_reply(std::string_view data, RespReply& reply);

// Finds the end of a reply whose bytes come in parts. It allocates nothing, and reads no element twice.
class ReplyScanner {
 public:
  // `data` begins with the reply, and may have grown since the last call. Returns whether the reply is complete, or
  // is known not to be RESP.
  bool advance(std::string_view data);
  bool is_invalid() const { return is_invalid_; }
  // The bytes of the reply, once it is complete.
  size_t size() const { return size_; }

 private:
  size_t size_ = 0;
  uint64_t missing_ = 1;  // elements, of any depth
  bool is_invalid_ = false;
};

// One line for people, with long values shortened.
std::string to_text(const RespReply& reply);

}  // namespace flux::history
