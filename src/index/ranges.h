// Sets of byte strings, as ranges. Each range has an end.
#pragma once

#include <string_view>
#include <vector>

#include "api/keyspace.h"

namespace flux::index {

// Invariant: sorted; none is empty, and no two touch.
using Ranges = std::vector<api::KeyRange>;

// Takes any ranges, in any order.
Ranges unite(std::vector<api::KeyRange> ranges);
Ranges subtract(const Ranges& from, const Ranges& taken);
inline Ranges intersect(const Ranges& first, const Ranges& second) { return subtract(first, subtract(first, second)); }
bool contains(const Ranges& ranges, std::string_view bytes);

}  // namespace flux::index
