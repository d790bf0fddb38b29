// The types of values, and the questions that a read can ask about one key.
#pragma once

#include <cstdint>
#include <string_view>

#include "base/status.h"

namespace flux::api {

// Stored and sent: never change or reuse a number.
enum class ValueType : uint8_t {
  kString = 0,
  kHash = 1,
  kList = 2,
  kSet = 3,
  kSortedSet = 4,
  kStream = 5,
  kEtcd = 6,  // only in a reserved keyspace (api/system_keys.h)
  kBloom = 7,
};
constexpr ValueType last_of(ValueType) { return ValueType::kBloom; }
// The name that TYPE returns.
constexpr std::string_view name_of(ValueType type) {
  constexpr std::string_view kNames[] = {"string", "hash", "list", "set", "zset", "stream", "etcd", "MBbloom--"};
  return kNames[static_cast<size_t>(type)];
}

inline Status wrong_type() {
  return {ErrorCode::kWrongType, "Operation against a key holding the wrong kind of value"};
}

// The part of a value that a read returns. The comments show "arguments -> answer", with the encodings of
// api/elements.h. A key that does not exist has no answer. Stored and sent: never change or reuse a number.
enum class Aspect : uint8_t {
  kString = 1,    // the string; kWrongType for another type, kTooLarge above its SizeLimits
  kNothing = 2,   // only the type, the version and the deadline, which all aspects return
  kIfString = 3,  // the string; nothing for another type

  // Aspects of any type.
  kContents = 4,  // nothing or kTellDocument -> the string, or a list (types/value.h): all that Restore needs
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

  // Aspects of src/types. The first two take keys of one group. Their only item is always found, and has the version 0
  // if the first key does not exist.
  kOperation = 18,  // an Operation that does not write, without its keys -> a types::Answer
  kAwait = 19,      // a types::Await -> a types::Offer. Only a leader answers, and may take kAwaitMax
  kPiece = 20,      // a cursor -> the next cursor as a string, then a piece of kContents

  // More aspects of strings; kWrongType for another type.
  kStringSize = 21,   // Numbers
  kStringRange = 22,  // StringRange -> the bytes

  // A version -> as kNothing. But an absent key that may have been written since is found, with the highest version.
  kVersionSince = 23,
  // Numbers: the milliseconds since the key was used, and its frequency under an LFU policy. Only a leader that evicts
  // by uses has them; otherwise as kNothing.
  kUse = 24,
  kIsDocument = 25,  // Numbers: 1 for a string that a JSON command has written last, and 0 for any other value
};
constexpr Aspect last_of(Aspect) { return Aspect::kIsDocument; }
// Whether the keys of a read have one answer together.
constexpr bool joins_keys(Aspect aspect) { return aspect == Aspect::kOperation || aspect == Aspect::kAwait; }
// Whether the answer may take much more work than its size.
constexpr bool looks_at_much(Aspect aspect) { return aspect >= Aspect::kHashScan && aspect <= Aspect::kPiece; }
// Whether one read may ask for the aspect of each of several keys.
constexpr bool is_for_many_keys(Aspect aspect) {
  return aspect <= Aspect::kIfString || aspect == Aspect::kVersionSince;
}

// With these arguments, Aspect::kContents also sets Item::is_document. Earlier releases ignore them, and have no mark.
inline constexpr std::string_view kTellDocument = "d";

struct Query {
  Aspect aspect = Aspect::kString;
  std::string_view arguments;
  bool tells_document() const { return aspect == Aspect::kContents && arguments == kTellDocument; }
  static void fields(auto& self, auto& io) { io(self.aspect, self.arguments); }
};

}  // namespace flux::api
