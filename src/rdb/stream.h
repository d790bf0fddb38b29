// A stream as an RDB value. Numbers are RDB lengths, and an id is two of them. A raw id has
// 16 bytes, big endian. A time has 8 bytes, little endian.
//
//   stream    count | nodes | entries | last id | first id* | last deleted id* | entries added* | count | groups
//   node      a raw base id as a string | a listpack as a string
//   listpack  live entries | deleted entries | count | shared names | 0 | entries
//   entry     flags | id minus base id (2) | values for the shared names, or a count and pairs | strings so far
//   group     name | last delivered id | entries read* | count | pending entries | count | consumers
//   pending   raw id | time of delivery | deliveries
//   consumer  name | time seen | time active** | count | raw ids of its pending entries
//
// * since Redis 7.0; ** since Redis 7.2
//
// Redis 8.8 ends a group with the raw ids that XNACK has released; the writer gives those to a consumer without a name.
// The reader skips the time when a consumer was active. Since Redis 8.6, a stream ends with its producers of IDMP:
//
//   seconds | most names | count | producers | entries added | calls that were repeated
//   producer  name | count | for each, from the oldest: name | id
#pragma once

#include "rdb/encoding.h"
#include "rdb/format.h"
#include "rdb/pieces.h"

namespace flux::rdb {

// Flags of an entry.
inline constexpr uint64_t kEntryIsDeleted = 1;
inline constexpr uint64_t kEntrySharesNames = 2;
inline constexpr uint64_t kEntriesReadUnknown = UINT64_MAX;

// Both keep the pending entries in memory. The layout of the writer is kStream2 or kStream4.
void read_stream(Input& in, uint8_t type, PieceMaker& pieces);
Status write_stream(const Output& out, const Value& value, Type layout);

}  // namespace flux::rdb
