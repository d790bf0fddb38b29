// How far the other nodes are from this one, as the driver has measured it. A value type.
#pragma once

#include <algorithm>
#include <map>
#include <vector>

#include "base/types.h"

namespace flux::raft {

struct Distances {
  // Links with a shorter round trip count as having none, so that the noise of a local network changes nothing.
  static constexpr Micros kRoundTripMin = Millis(5);

  std::map<NodeId, Micros> round_trips;  // of the long links only
  std::vector<NodeId> preferred;         // these nodes campaign first, in this order

  Micros to(NodeId node) const {
    const auto found = round_trips.find(node);
    return found == round_trips.end() ? Micros(0) : found->second;
  }
  Micros farthest() const {
    Micros most{0};
    for (const auto& [node, round_trip] : round_trips) most = std::max(most, round_trip);
    return most;
  }
  bool operator==(const Distances&) const = default;
};

// Returns how many bytes must be under way to keep a link busy, and at least `least`.
inline size_t window_bytes(Micros round_trip, size_t least) {
  constexpr size_t kBytesPerMicro = 256;
  constexpr size_t kWindowBytesMax = 32_MiB;
  return std::max(least, std::min(static_cast<size_t>(round_trip.count()) * kBytesPerMicro, kWindowBytesMax));
}

}  // namespace flux::raft
