#include "node/upkeep/piece_order.h"

#include <algorithm>

namespace flux::node {

void PieceOrder::add(uint64_t attempt, uint32_t piece, env::Task send) {
  if (next_pieces_.size() >= kKeptMax && !next_pieces_.contains(attempt)) next_pieces_.clear();
  if (waiting_.empty()) timer_.start(kWaitMax, [this] { send_all(); });
  waiting_.emplace(std::pair(attempt, piece), std::move(send));
  uint32_t& next = next_pieces_[attempt];
  for (auto first = waiting_.lower_bound({attempt, 0});
       first != waiting_.end() && first->first <= std::pair(attempt, next); first = waiting_.erase(first)) {
    next = std::max(next, first->first.second + 1);
    first->second();
  }
  if (waiting_.size() > kKeptMax) send_all();
  if (waiting_.empty()) timer_.cancel();
}

// The missing pieces may have gone through another node.
void PieceOrder::send_all() {
  for (auto& [place, send] : std::exchange(waiting_, {})) {
    next_pieces_[place.first] = place.second + 1;
    send();
  }
}

}  // namespace flux::node
