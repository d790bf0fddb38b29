// How many random histories a test goes through.
#pragma once

#include <algorithm>
#include <cstdint>
#include <cstdlib>

namespace flux::testing {

// `usual`, or what FLUX_SEEDS says. With sanitizers a run takes ten times as long, so a quarter must do.
inline uint64_t seeds(uint64_t usual) {
  if (const char* const wanted = std::getenv("FLUX_SEEDS")) return std::strtoull(wanted, nullptr, 10);
#ifdef FLUX_SANITIZE
  return std::max<uint64_t>(usual / 4, 1);
#else
  return usual;
#endif
}

}  // namespace flux::testing
