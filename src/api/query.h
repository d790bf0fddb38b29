// The types of values, and the questions that a read can ask about one key.
#pragma once

#include <cstdint>
#include <string_view>

namespace flux::api {

// Stored and sent: never change or reuse a number. 2 to 5 are reserved for lists, sets, sorted sets and streams.
enum class ValueType : uint8_t { kString = 0, kHash = 1 };
constexpr ValueType last_of(ValueType) { return ValueType::kHash; }
// The name that TYPE returns.
constexpr std::string_view name_of(ValueType type) { return type == ValueType::kHash ? "hash" : "string"; }

// The message of ErrorCode::kWrongType.
inline constexpr std::string_view kWrongTypeMessage = "Operation against a key holding the wrong kind of value";

// The part of a value that a read returns. Stored and sent: never change or reuse a number.
enum class Aspect : uint8_t {
  kString = 1,    // the string; kWrongType for another type
  kNothing = 2,   // only the type, the version and the deadline, which all aspects return
  kIfString = 3,  // the string; nothing for another type
};
constexpr Aspect last_of(Aspect) { return Aspect::kIfString; }

struct Query {
  Aspect aspect = Aspect::kString;
  std::string_view arguments;
  static void fields(auto& self, auto& io) { io(self.aspect, self.arguments); }
};

}  // namespace flux::api
