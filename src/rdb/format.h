// The numbers of RDB. encoding.h has the encodings of their parts.
//
//   file     "REDIS" and 4 digits, or "VALKEY" and 3 | items | kEnd | CRC-64 of all before (8), from version 5 on
//   item     an opcode with its fields, or: type (1) | key | value
#pragma once

#include <cstdint>

namespace flux::rdb {

// From type 22 and opcode 243 on, the two families give the same numbers different meanings.
enum class Family : uint8_t { kRedis, kValkey };

inline constexpr uint16_t kVersionOfChecksums = 5;
inline constexpr uint16_t kVersionOfRedis70 = 10;
inline constexpr uint16_t kVersionOfRedis74 = 12;  // it has added deadlines of fields
inline constexpr uint16_t kVersionOfRedis86 = 13;  // it has added the producers of streams
inline constexpr uint16_t kRedisVersionMax = 14;   // Redis 8.8
inline constexpr uint16_t kVersionOfValkey9 = 80;

enum Type : uint8_t {
  kString = 0,
  kList = 1,           // count | strings
  kSet = 2,            // likewise
  kTextSortedSet = 3,  // count | members, each with a score as text
  kHash = 4,           // count | names and values
  kSortedSet = 5,      // count | members, each with a double
  kModule = 7,         // id of its type | the fields of a module
  kZipmapHash = 9,
  kZiplistList = 10,
  kIntset = 11,
  kZiplistSortedSet = 12,
  kZiplistHash = 13,
  kZiplistQuicklist = 14,  // count | ziplists
  kStream1 = 15,           // stream.h
  kListpackHash = 16,
  kListpackSortedSet = 17,
  kListpackQuicklist = 18,  // count | nodes: 1 and an element, or 2 and a listpack
  kStream2 = 19,
  kListpackSet = 20,
  kStream3 = 21,
  kValkeyHashWithDeadlines = 22,    // count | names and values, each with a deadline (8), or with -1
  kHashWithDeadlines = 24,          // first deadline (8) | count | 0 or (deadline - first + 1), name, value
  kListpackHashWithDeadlines = 25,  // first deadline (8) | a listpack of names, values and deadlines
  kStream4 = 26,
  kStream5 = 27,
  kArray = 28,  // count | 0, or 1 and an index | elements: index, tag, then 8 bytes for the tags 1 and 2, or a string
};

enum Opcode : uint8_t {
  kKeyMetadata = 243,        // Redis: count | for each: class (4), the fields of a module
  kValkeySlotImport = 243,   // the node was receiving slots
  kSlotInfo = 244,           // three lengths
  kLibrary = 245,            // the code of a library of functions
  kModuleData = 247,         // id of its type | the fields of a module
  kIdleTime = 248,           // a length
  kFrequency = 249,          // a byte
  kProperty = 250,           // name | value
  kDatabaseSize = 251,       // two lengths
  kDeadline = 252,           // of the next key, in milliseconds (8)
  kDeadlineInSeconds = 253,  // (4)
  kSelect = 254,             // the database of the next keys
  kEnd = 255,
};

}  // namespace flux::rdb
