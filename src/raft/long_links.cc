// Long links. Random delays cannot keep candidates apart if a vote takes longer than they differ, so the voters
// campaign in an order that all of them know. Only timing changes; the promises that leases rely on do not.
#include <algorithm>
#include <utility>

#include "raft/core.h"
#include "raft/quorum.h"

namespace flux::raft {
namespace {

// For the syncs of a vote.
constexpr Micros kTurnMargin = Millis(10);
constexpr int kRoundTripsBehindMax = 3;

}  // namespace

void Core::set_distances(Distances distances) {
  distances_ = std::move(distances);
  const Micros before = std::exchange(farthest_, distances_.farthest());
  for (auto& [node, peer] : progress_) peer.round_trip = distances_.to(node);
  if (before != Micros(0) || farthest_ != Micros(0)) draw_election_timeout();
}

Micros Core::commit_round_trip() const {
  if (farthest_ == Micros(0) || membership().voters.empty()) return {};
  // The quorum functions look for high values, and here the low ones are good.
  return -quorum::decided_value(membership(), [&](NodeId node) { return -distances_.to(node); });
}

Micros Core::voters_round_trip(NodeId gone) const {
  Micros most{0};
  for (const auto& [node, round_trip] : distances_.round_trips) {
    if (node != gone && membership().is_voter(node)) most = std::max(most, round_trip);
  }
  return most;
}

// A pre-vote and the request for the vote reach the next voter within two round trips.
Micros Core::wait_for_turn(NodeId gone) const {
  const auto rank_of = [&](NodeId node) {
    return std::pair(std::ranges::find(distances_.preferred, node) - distances_.preferred.begin(), node);
  };
  const auto is_before = [&](NodeId node) { return node != gone && rank_of(node) < rank_of(id()); };
  return std::ranges::count_if(membership().voters, is_before) * (2 * voters_round_trip(gone) + kTurnMargin);
}

// Under load, more entries than any fixed number are on their way to a distant peer.
bool Core::lacks_little(const Progress& peer, MonoTime now) const {
  if (peer.match + options_.learner_promote_lag >= log_.last().index) return true;
  return peer.match >= term_start_ && marks_.lag_behind(peer.match, now).age < kRoundTripsBehindMax * peer.round_trip;
}

}  // namespace flux::raft
