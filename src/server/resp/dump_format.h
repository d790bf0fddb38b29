// The payload of DUMP and RESTORE, which is that of Redis: one value as in an RDB file.
//
//   payload  body | RDB version (2) | CRC-64/Jones of all before (8)
//   body     0 | string;  4 | length: the number of fields | names and values as strings;  16 | a listpack as a string
//   length   by the two highest bits: 0: 6 bits; 1: 14 bits; 0x80: 4 bytes; 0x81: 8 bytes; all big endian
//   string   length | bytes;  0xC0, 0xC1, 0xC2 | an integer of 1, 2, 4 bytes;  0xC3 | length | plain length | LZF
//
// FluxKV writes only types 0 and 4, with plain strings.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "api/query.h"

namespace flux::server::resp {

struct DumpedValue {
  api::ValueType type = api::ValueType::kString;
  std::string contents;  // as in api::Aspect::kContents
  bool operator==(const DumpedValue&) const = default;
};

Result<std::string> write_dump(api::ValueType type, std::string_view contents);
// Returns the body of a payload, or nothing if its version or checksum is wrong.
std::optional<std::string_view> body_of_dump(std::string_view payload);
// Returns nothing if the body is malformed, has another type, or is larger than a command may be.
std::optional<DumpedValue> read_dump_body(std::string_view body);

}  // namespace flux::server::resp
