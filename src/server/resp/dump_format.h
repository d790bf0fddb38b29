// The payload of DUMP and RESTORE, which is that of Redis: one value as in an RDB file.
//
//   payload  body | RDB version (2) | CRC-64/Jones of all before (8)
//   body     type (1) | value
//
//   value of       written and read                          only read
//   a string       0: string
//   a list         1: count | strings                        10: ziplist; 14, 18: count | ziplists or listpacks
//   a set          2: count | strings                        11: intset; 20: listpack
//   a hash         4: count | names and values               13: ziplist; 16: listpack
//   a sorted set   5: count | members, each with a double    3: scores as text; 12: ziplist; 17: listpack
//   a stream       19: see dump_format_stream.h              15, 21
//
// dump_format_rdb.h has the encodings. FluxKV writes only plain strings.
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
// Whether the body has a compressed string that is larger than a value may be.
bool is_large_string(std::string_view body);
// Returns nothing if the body is malformed, has another type, or is larger than a command may be.
std::optional<DumpedValue> read_dump_body(std::string_view body);

}  // namespace flux::server::resp
