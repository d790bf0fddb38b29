// A stream as an RDB value (server/resp/dump_format.h). Numbers are RDB lengths, and an id is two of them. A raw id has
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
// Redis 8.8 ends a group with its entries that XNACK has released, and a stream with two settings, the producers of
// IDMP, and two counters. FluxKV has neither, so it takes only a stream without such entries and producers.
#pragma once

#include <string>
#include <string_view>

#include "base/status.h"
#include "server/resp/dump_format_rdb.h"

namespace flux::server::resp {

enum class RdbStreamLayout : uint8_t { kRedis5, kRedis70, kRedis72, kRedis88 };

// Writes the contents of a stream (types/stream_contents.h) in the layout of Redis 7.0.
Status write_rdb_stream(Encoder& out, std::string_view contents);
// Appends the contents. Returns false if the stream is malformed, or has more than api::kAnswerBytesMax.
bool read_rdb_stream(RdbDecoder& in, RdbStreamLayout layout, std::string& contents);

}  // namespace flux::server::resp
