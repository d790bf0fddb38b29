#include "server/resp/positions.h"

#include <algorithm>
#include <utility>

#include "api/limits.h"

namespace flux::server::resp {

void Positions::note(const api::Position& position) {
  if (position.index == Index()) return;
  const auto key_of = [](const api::Position& each) { return std::pair(each.group, each.timeline); };
  const auto place = std::ranges::lower_bound(newest_, key_of(position), {}, key_of);
  if (place != newest_.end() && key_of(*place) == key_of(position)) {
    if (position.index >= place->index) *place = position;
  } else if (newest_.size() < api::kPositionsMax) {
    newest_.insert(place, position);
  } else {
    is_complete_ = false;
  }
}

}  // namespace flux::server::resp
