// The answer to Aspect::kMemory.
#pragma once

#include <cstdint>

namespace flux::api {

// The memory that a record or a part takes beside the user's bytes, approximately. A string takes this, its encoded
// key and its value. Never change it: gateways compute STRLEN from that sum.
inline constexpr uint64_t kRecordOverheadBytes = 24;

}  // namespace flux::api
