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

// The same for the bytes that may wait for a slow reader or link, so that a simulated node meets overload.
inline constinit thread_local unsigned budget_halvings = 0;
inline size_t waiting_budget(size_t usual) { return std::max(usual >> budget_halvings, std::min<size_t>(usual, 256)); }

}  // namespace flux
