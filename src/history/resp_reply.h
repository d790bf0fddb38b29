// Replies as the clients of a checked load read them: RESP2, and the nulls, maps and pushes of RESP3.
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
};

// Reads the reply at the beginning of `data`, and returns its size; 0 if it is not complete. A reply of type kInvalid
// takes all of `data`.
size_t parse_reply(std::string_view data, RespReply& reply);

// One line for people, with long values shortened.
std::string to_text(const RespReply& reply);

}  // namespace flux::history
