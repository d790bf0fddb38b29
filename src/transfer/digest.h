// A hash of a value that does not depend on how a server stores it.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

namespace flux::transfer {

// Takes the payload of DUMP. Leaves out what a replica of Redis may have differently too: the count that a HyperLogLog
// caches, the consumers, times and counts of deliveries of a stream, and pending ids without an entry, which XCLAIM
// drops only since Redis 7. nullopt: FluxKV has no place for the value, or it is malformed.
std::optional<uint64_t> digest_of(std::string_view key, std::string_view payload);

}  // namespace flux::transfer
