// The sizes of the pages, pieces and batches in which long work is done. The simulator shrinks them, so that its small
// states span several and faults fall between two.
#pragma once

#include <algorithm>
#include <cstddef>

namespace flux {

// How often the portions of this thread are halved. Only the simulator changes it.
inline constinit thread_local unsigned portion_halvings = 0;

// Returns `usual`, and in a simulation any size down to `least`. No format and no limit for users may depend on it.
inline size_t portion(size_t usual, size_t least = 1) { return std::max(usual >> portion_halvings, least); }

}  // namespace flux
