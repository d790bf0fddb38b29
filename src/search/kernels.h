// The loops in which a search for vectors spends its time. Each uses the best instructions that the processor has, so
// the last digits of a result may differ between machines. Thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>

namespace flux::search {

// The bytes of a code have one scale for each block.
inline constexpr size_t kBlockElements = 128;
// A count must be a multiple of these.
inline constexpr size_t kByteLanes = 32;
inline constexpr size_t kFloatLanes = 8;

// The two pointers are to the scales of all blocks, which the bytes follow.
float product_of_bytes(const float* first, const float* second, size_t count);
float product_of_floats(const float* first, const float* second, size_t count);
float squared_distance_of_floats(const float* first, const float* second, size_t count);

// From now on the process rounds alike on all processors, which a simulation needs. Not thread-safe.
void use_baseline_kernels();

}  // namespace flux::search
