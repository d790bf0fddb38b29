// XXH3. Its results are stored; the library keeps them the same since its version 0.8.
#pragma once

#include <cstdint>
#include <initializer_list>
#include <string_view>

namespace flux::types {

uint64_t xxh3(std::string_view bytes, uint64_t seed = 0);

struct Hash128 {
  uint64_t low = 0;
  uint64_t high = 0;
};
// The hash with 128 bits of all pieces, one after the other.
Hash128 xxh3_128(std::initializer_list<std::string_view> pieces);

}  // namespace flux::types
