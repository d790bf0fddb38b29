#include "server/resp/pipeline/positions.h"

#include <algorithm>
#include <utility>

#include "api/limits.h"

namespace flux::server::resp {

void Positions::note(const api::Position& position) {
  if (position.index == Index()) return;
  const auto key_of = [](const api::Position& each) { return std::pair(each.group, each.timeline); };
  const auto place = std::ranges::lower_bound(newest_, key_of(position), {}, key_of);
  if (place != newest_.end() && key_of(*place) == key_of(position)) {
    // A new group may have the id of an old one, and a shorter log.
    const bool is_other_config =
        position.config != place->config && std::min(position.config, place->config) != ConfigNum();
    if (is_other_config ? position.config > place->config : position.index >= place->index) *place = position;
  } else if (newest_.size() < api::kPositionsMax) {
    newest_.insert(place, position);
  } else {
    is_complete_ = false;
  }
}

void Positions::forget_lost() {
  if (newest_.empty()) return;
  const uint64_t newest = std::ranges::max(newest_, {}, &api::Position::timeline).timeline;
  if (std::erase_if(newest_, [&](const api::Position& each) { return each.timeline < newest; }) == 0) newest_.clear();
}

}  // namespace flux::server::resp
