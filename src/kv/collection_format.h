// The heads and parts of collections (types/record.h), as an engine has them.
#pragma once

#include <string_view>

#include "engine/engine.h"
#include "kv/record_format.h"

namespace flux::kv {

using types::CollectionHead, types::read_head, types::kPartKeyBytesMax;
using types::home_of, types::parts_prefix, types::is_between_homes, types::parts_range;

// The approximate size of a range of encoded keys, with its parts. REQUIRES: both bounds lie between homes.
uint64_t stored_bytes(const engine::Engine& engine, std::string_view low, std::string_view high);

}  // namespace flux::kv
