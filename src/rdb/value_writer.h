// Writes a value in RDB.
#pragma once

#include <optional>
#include <string>

#include "rdb/pieces.h"

namespace flux::rdb {

// The servers that must be able to load a value. They differ only for a hash whose fields have deadlines, and for a
// stream with producers.
enum class Dialect : uint8_t {
  kCommon,   // Redis 7.0 and later, and Valkey
  kRedis,    // Redis 7.4 and later
  kValkey,   // Valkey 9 and later
  kRedis86,  // Redis 8.6 and later. Only this one has a place for producers
};

// Appends the type, the key if there is one, and the value. kUnsupported, with nothing appended: the value needs
// another dialect.
Status write_value(const Output& out, std::optional<std::string_view> key, const Value& value, Dialect dialect);

}  // namespace flux::rdb
