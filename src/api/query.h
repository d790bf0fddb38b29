// The types of values, and the questions that a read can ask about one key.
#pragma once

#include <cstdint>
#include <string_view>

#include "base/status.h"

namespace flux::api {

// Stored and sent: never change or reuse a number. 2 to 5 are reserved for lists, sets, sorted sets and streams.
enum class ValueType : uint8_t { kString = 0, kHash = 1 };
constexpr ValueType last_of(ValueType) { return ValueType::kHash; }
// The name that TYPE returns.
constexpr std::string_view name_of(ValueType type) { return type == ValueType::kHash ? "hash" : "string"; }

inline Status wrong_type() {
  return {ErrorCode::kWrongType, "Operation against a key holding the wrong kind of value"};
}

// The part of a value that a read returns. The comments show "arguments -> answer", with the encodings of
// api/elements.h. A key that does not exist has no answer. Stored and sent: never change or reuse a number.
enum class Aspect : uint8_t {
  kString = 1,    // the string; kWrongType for another type
  kNothing = 2,   // only the type, the version and the deadline, which all aspects return
  kIfString = 3,  // the string; nothing for another type

  // Aspects of any type.
  kContents = 4,  // the string, or a list of pairs: all that Restore needs
  kEncoding = 5,  // the word of OBJECT ENCODING
  kMemory = 6,    // Numbers: the bytes that the key takes, approximately

  // Aspects of strings; kWrongType for another type.
  kBitCount = 7,     // BitRange -> Numbers
  kBitPosition = 8,  // BitRange -> Numbers
  kBitFields = 9,    // BitFields -> Numbers; every action counts as kGet

  // Aspects of hashes; kWrongType for another type.
  kHashCount = 10,      // Numbers
  kHashGet = 11,        // a list of names -> Values
  kHashValueSize = 12,  // a name -> Numbers
  kHashNames = 13,      // a list
  kHashValues = 14,     // a list
  kHashPairs = 15,      // a list of pairs
  kHashScan = 16,       // HashScan -> a list: the next cursor in decimal, then pairs
  kHashSample = 17,     // HashSample -> a list of names, or of pairs
};
constexpr Aspect last_of(Aspect) { return Aspect::kHashSample; }
// Whether one read may ask for the aspect of several keys.
constexpr bool is_for_many_keys(Aspect aspect) { return aspect <= Aspect::kIfString; }

struct Query {
  Aspect aspect = Aspect::kString;
  std::string_view arguments;
  static void fields(auto& self, auto& io) { io(self.aspect, self.arguments); }
};

}  // namespace flux::api
