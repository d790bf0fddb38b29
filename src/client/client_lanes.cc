// The order of writes that share a lane (docs/design/0002-read-write-order.md).
#include <algorithm>

#include "client/client.h"

namespace flux::client {

ClusterVersion Client::version_of_nodes() const {
  ClusterVersion version = kNewestVersion;
  for (const auto& [address, link] : nodes_) {
    if (link->up()) version = std::min(version, link->peer_versions().max);
  }
  return version;
}

Client::Lane* Client::lane_of(const Open& open) {
  const auto* const write = std::get_if<Write>(&open.what);
  return write == nullptr || write->lane == 0 ? nullptr : &lanes_[write->lane];
}

bool Client::has_turn(uint64_t number, const Lane& lane) const {
  if (*lane.waiting.begin() != number) return false;
  if (lane.out == 0) return true;
  // A write that has come back must not pass later ones that are still out. An older node knows no lanes.
  const auto link = nodes_.find(lane.node);
  return open_.at(number).attempts == 0 && link != nodes_.end() && is_ready(lane.node, *link->second) &&
         connections_.at(lane.node) == lane.connection && link->second->peer_versions().max >= kVersion2;
}

void Client::advance(uint64_t number_of_lane) {
  for (auto lane = lanes_.find(number_of_lane); lane != lanes_.end(); lane = lanes_.find(number_of_lane)) {
    if (lane->second.waiting.empty()) {
      if (lane->second.out == 0) lanes_.erase(lane);
      return;
    }
    const uint64_t first = *lane->second.waiting.begin();
    if (!open_.at(first).awaits_turn || !has_turn(first, lane->second)) return;
    attempt_once(first);
  }
}

}  // namespace flux::client
