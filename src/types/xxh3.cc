#include "types/xxh3.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

namespace flux::types {

uint64_t xxh3(std::string_view bytes, uint64_t seed) { return XXH3_64bits_withSeed(bytes.data(), bytes.size(), seed); }

}  // namespace flux::types
