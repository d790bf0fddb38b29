// Leaders that have nothing to do send heartbeats rarely, so a node with a thousand idle groups has almost no work.
//
// Only timing changes. A follower that was asked for patience waits longer before it starts an election, and supports
// its leader for as long. It answers, votes and keeps promises as always. As soon as there is something to do, the
// leader sends a heartbeat, and from then on as often as usual. A broken connection ends the patience
// (Core::on_leader_gone).
#include <algorithm>

#include "raft/core.h"

namespace flux::raft {

// Ends the idle state, because there is something to do.
void Core::end_idling() {
  if (role_ != Role::kLeader) return;
  active_at_ = now_;
  if (!idle_) return;
  idle_ = false;
  awake_since_ = now_;
  broadcast_heartbeat();
}

// True if all peers have all entries and know that they are committed, and no request is open.
bool Core::may_idle() const {
  if (!low_traffic_ || options_.idle_heartbeat_interval == Micros(0)) return false;
  if (now_ < active_at_ + options_.idle_after || transfer_ || membership().is_changing()) return false;
  if (commit_ != log_.last().index || !reads_waiting_.empty() || !reads_confirming_.empty()) return false;
  return std::all_of(progress_.begin(), progress_.end(), [&](const auto& each) {
    const Progress& peer = each.second;
    return peer.state == ProgressState::kReplicate && peer.match == commit_ && peer.commit_sent == commit_;
  });
}

Micros Core::speaking_interval() const {
  if (idle_) return options_.idle_heartbeat_interval;
  return low_traffic_ ? 2 * options_.heartbeat_interval : options_.heartbeat_interval;
}

// How much longer than usual followers must wait for us. Idle: twice the time between heartbeats, so that a late or
// lost one does not cause an election. In low-traffic mode: the additional time between heartbeats, so that a node may
// pause for as long as in normal mode.
Micros Core::patience_asked() const {
  if (idle_) return 2 * options_.idle_heartbeat_interval;
  return low_traffic_ ? options_.heartbeat_interval : Micros(0);
}

bool Core::idles() const {
  if (role_ == Role::kLeader) return idle_;
  return patience_ > options_.heartbeat_interval;
}

bool Core::is_silent(const Progress& peer, MonoTime now) const {
  return now - std::max(peer.heard, awake_since_) >= options_.election_timeout_max + patience_asked() + peer.round_trip;
}

bool Core::is_heard(const Progress& peer, MonoTime now) const { return peer.answered && !is_silent(peer, now); }

// Rounded, so that all groups of a node send their heartbeats in the same turns and frames.
MonoTime Core::next_heartbeat() const {
  const Micros interval = speaking_interval();
  const Micros step = idle_ ? interval : std::max(interval / 4, Micros(1));
  return MonoTime((now_.since_start() + interval) / step * step);
}

// True if the appends that are about to leave can replace a heartbeat: every peer gets one, and none still has to
// answer an earlier one. A peer answers an append only after its disk write, but a heartbeat at once. So a peer that is
// still writing gets a heartbeat, and a slow disk does not look like silence.
bool Core::appends_say_it() const {
  return !progress_.empty() && std::all_of(progress_.begin(), progress_.end(), [&](const auto& each) {
    const Progress& peer = each.second;
    return peer.state == ProgressState::kReplicate && peer.match + 1 == peer.next && peer.next <= log_.last().index;
  });
}

}  // namespace flux::raft
