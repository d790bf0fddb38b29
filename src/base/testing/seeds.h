// How many random histories a test goes through.
#pragma once

#include <cstdint>
#include <cstdlib>

namespace flux::testing {

// `usual`, or what FLUX_SEEDS says.
inline uint64_t seeds(uint64_t usual) {
  if (const char* const wanted = std::getenv("FLUX_SEEDS")) return std::strtoull(wanted, nullptr, 10);
  return usual;
}

}  // namespace flux::testing
