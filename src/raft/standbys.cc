// The leader's care for standbys: whether those of the commit rule answer, the fence, and appends to learners that no
// commit waits for (docs/design/0026-standbys.md).
#include <algorithm>

#include "raft/core.h"
#include "raft/quorum.h"

namespace flux::raft {
namespace {

// Without answers, the oldest rounds are the least useful.
constexpr size_t kFenceRoundsMax = 256;
constexpr int kGathersInRoundTrip = 8;

}  // namespace

bool Core::are_standbys_silent(MonoTime now) const {
  if (role_ != Role::kLeader) return false;
  // As is_heard(), but a standby has the full time to answer a new leader.
  const auto answers = [&](NodeId node) {
    if (node == id()) return 1;
    const Progress& peer = progress_.at(node);
    const Micros patience = options_.election_timeout_max + patience_asked() + peer.round_trip;
    return now - std::max(peer.heard, awake_since_) < patience ? 1 : 0;
  };
  if (quorum::with_standbys(1, membership(), answers) == 0) return true;
  return is_fenced(now) && std::ranges::none_of(membership().rule.standbys, answers);
}

// The time counts from the start of a round, because an answer may have been under way for long. A new leader has no
// answer yet, so a restart does not begin the time again.
bool Core::is_fenced(MonoTime now) const {
  const CommitRule& rule = membership().rule;
  if (rule.fence_after == Micros(0) || rule.standbys.contains(id())) return false;
  return !standby_asked_at_ || now >= *standby_asked_at_ + rule.fence_after;
}

void Core::note_round_for_fence() {
  if (!fence_rounds_.empty() && now_ < fence_rounds_.back().started + options_.heartbeat_interval / 2) return;
  fence_rounds_.push_back({.number = round_, .started = now_});
  if (fence_rounds_.size() > kFenceRoundsMax) fence_rounds_.pop_front();
}

void Core::extend_fence(NodeId from, uint64_t round) {
  if (!membership().rule.standbys.contains(from)) return;
  for (; !fence_rounds_.empty() && fence_rounds_.front().number <= round; fence_rounds_.pop_front()) {
    standby_asked_at_ = fence_rounds_.front().started;
  }
}

// A near quorum makes thousands of entries a second, and each message costs the leader as much as several writes. An
// append, empty if need be, also tells the commit: a heartbeat could only tell what the learner has acknowledged.
void Core::flush_learner(NodeId to, Progress& peer) {
  if ((peer.next > log_.last().index && peer.commit_sent >= commit_) || is_window_full(peer)) return;
  const bool is_awaited = peer.commit_sent < std::max(announced_, peer.reads);
  if (now_ < peer.gathers_until && !is_awaited) {
    gather_due_ = std::min(gather_due_, peer.gathers_until);
    return;
  }
  peer.gathers_until = now_ + std::max(options_.learner_gather, peer.round_trip / kGathersInRoundTrip);
  while (send_append(to, peer) && peer.next <= log_.last().index && !is_window_full(peer)) {
  }
}

std::optional<Core::Contact> Core::last_contact() const {
  if (!leader_commit_ || !leader_heard_) return std::nullopt;
  return Contact{.at = *leader_heard_, .commit = *leader_commit_};
}

// A leader appends a membership only after the last one is committed, unless by force.
std::vector<Membership> Core::possible_memberships() const {
  size_t first = configs_.size() - 1;
  while (first > 0 && configs_[first].first > commit_ &&
         (first + 1 == configs_.size() || configs_[first + 1].second.is_forced)) {
    --first;
  }
  std::vector<Membership> memberships;
  for (size_t i = first; i < configs_.size(); ++i) memberships.push_back(configs_[i].second);
  return memberships;
}

}  // namespace flux::raft
