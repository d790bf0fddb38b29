// XXH3 with 64 bits. Its results are stored; the library keeps them the same since its version 0.8.
#pragma once

#include <cstdint>
#include <string_view>

namespace flux::types {

uint64_t xxh3(std::string_view bytes, uint64_t seed = 0);

}  // namespace flux::types
