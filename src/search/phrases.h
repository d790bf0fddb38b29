// Tells whether words stand near each other in one document.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "index/derived_tests.h"

namespace flux::search {

// The positions of the first and the last word of a match. The place of the field is in their upper half.
struct Stretch {
  int64_t first;
  int64_t last;
  auto operator<=>(const Stretch&) const = default;
};

// All matches of one operand.
struct Stretches {
  std::vector<Stretch> all;        // ascending; not empty
  bool follows_separator = false;  // a position before it is free
};

// Returns the stretches, ascending, in which all operands are as near as wanted. REQUIRES: there is an operand.
std::vector<Stretch> join(std::span<const Stretches> operands, const index::Near& near);

}  // namespace flux::search
