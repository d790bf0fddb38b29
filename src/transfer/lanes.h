// Sorts the writes of a step so that most requests go to one group. A transaction over groups fetches the parts of each
// collection that it changes, which costs many times as much.
#pragma once

#include <map>
#include <vector>

#include "ctrl/config.h"
#include "transfer/translator.h"

namespace flux::transfer {

// For how long a sender sorts by the same configuration.
inline constexpr Micros kRoutesKeptFor = Millis(5'000);

// Writes with the same database and lane end up together, in their order. Writes of different lanes share no key. The
// lane is a group, or kNoGroup for the writes on several keys and all other writes on these keys. If `config` is out of
// date, that costs only time.
Status sort_into_lanes(std::vector<Translated>& writes, const ctrl::Config& config, const DatabaseMap& databases);
// The number of writes at the front that are in the same lane. REQUIRES: there is one.
size_t first_lane_of(std::span<const Translated> writes);

}  // namespace flux::transfer
