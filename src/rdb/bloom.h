// A Bloom filter, as RedisBloom stores it in the fields of a module (encoding.h).
//
//   filter  items | layers | options | expansion | each layer
//   layer   capacity | error (double) | hashes | bits for each item (double) | bits | 0 | its bytes (string) | items
#pragma once

#include "rdb/encoding.h"
#include "rdb/pieces.h"

namespace flux::rdb {

// The id of the type MBbloom-- in its encoding 4.
inline constexpr uint64_t kBloomFilter = 0x3016'E5A2'89BE'F804;

// Both begin after that id. The first returns false, and reads nothing, if FluxKV has no place for the filter: it has
// more than 512 MiB, or the hashes of early releases.
bool read_bloom(Input& in, PieceMaker& pieces);
Status write_bloom(const Output& out, const Value& value);

}  // namespace flux::rdb
