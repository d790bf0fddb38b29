// Reads a value of any RDB version.
#pragma once

#include <string>

#include "rdb/encoding.h"
#include "rdb/format.h"
#include "rdb/pieces.h"

namespace flux::rdb {

bool is_known_type(uint8_t type, Family family);

// Passes the value to `pieces`. An empty collection has no piece. `in` fails if the value is malformed, or if the
// visitor stops. The time that it takes is bounded by the bytes that `in` may expand to, and those that are passed.
Loss read_value(Input& in, uint8_t type, Family family, PieceMaker& pieces);
// Returns the limit of FluxKV that a key exceeds, or nothing. `pieces` has passed its value.
std::string_view excess_of(size_t key_bytes, uint8_t type, const PieceMaker& pieces);

}  // namespace flux::rdb
