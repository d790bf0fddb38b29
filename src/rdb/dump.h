// The payload of DUMP and RESTORE: one value as in a file.
//
//   payload  body | RDB version (2) | CRC-64 of all before (8)
//   body     type (1) | value | ["FLUX" | the last records of the contents of a stream] or ["FLUXJSON"]
//
// The last records need cluster version 3, and Redis 7.0's layout has no place for them. Nor has it one for the mark of
// a string that is a document. Redis and Valkey ignore all bytes behind a value, so each release since 7.0 restores the
// stream or the string without them.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "api/query.h"
#include "rdb/format.h"

namespace flux::rdb {

inline constexpr std::string_view kOwnRecordsMark = "FLUX";
inline constexpr std::string_view kDocumentMark = "FLUXJSON";

struct DumpedValue {
  api::ValueType type = api::ValueType::kString;
  std::string contents;  // as in api::Aspect::kContents
  bool is_document = false;
  bool operator==(const DumpedValue&) const = default;
};

// The payload has the oldest version of Redis that has the value.
Result<std::string> write_dump(api::ValueType type, std::string_view contents, bool is_document = false);
// The payload that a server with the module for JSON gives for a document.
Result<std::string> write_dump_of_module(std::string_view document);
// Makes a body a payload.
void append_dump_footer(std::string& body, uint16_t version = kVersionOfRedis70);
// Returns the body of a payload, or nothing if its version or checksum is wrong.
std::optional<std::string_view> body_of_dump(std::string_view payload);
// The family that a body is of, as far as that matters.
Family family_of_body(std::string_view body);
// Whether the body has a compressed string that is larger than a value may be.
bool is_large_string(std::string_view body);
// Whether the body has a value of the module for JSON that is larger or deeper than a document may be.
bool is_excessive_document(std::string_view body);
// Whether the body is a string with kDocumentMark behind it.
bool has_document_mark(std::string_view body);
// Whether a payload has a JSON document that only JSON.GET at its server can tell.
bool is_unread_document(std::string_view payload);
// Returns nothing if the body is malformed, has a part that would be lost, or is larger than a command may be.
std::optional<DumpedValue> read_dump_body(std::string_view body);

}  // namespace flux::rdb
