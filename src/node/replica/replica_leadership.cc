// How leadership is transferred, and which nodes are fit for it.
#include <algorithm>

#include "base/log.h"
#include "base/probe.h"
#include "node/replica/replica.h"

namespace flux::node {
namespace {

// A write or sync of the log that takes this long holds up the group.
constexpr Micros kDiskLate = Millis(1'000);
// Saving a layer takes about a second when the disk is busy.
constexpr Micros kEngineLate = Millis(3'000);
// A node whose disk was late should not lead again before this time has passed.
constexpr Micros kRecovery = Millis(60'000);
// The time between two attempts to give way. After all other nodes have been tried, kRecovery passes first.
constexpr Micros kGiveWayPause = Millis(1'000);

}  // namespace

void Replica::transfer(NodeId target, api::AdminDone done) {
  if (!running()) return done(halted_);
  const uint64_t ticket = next_ticket_++;
  admin_.emplace(ticket, std::move(done));
  step(raft::TransferRequested{.ticket = ticket, .target = target});
}

bool Replica::is_log_stuck(MonoTime now) const {
  // A follower in its last segment takes no entries that do not fit; see receive().
  if (!leads() && host_.admission().is_disk_short() && wal_.last_room()) return true;
  return waits_for_disk() && now - unpersisted_.front().since >= kDiskLate;
}

bool Replica::is_engine_stuck(MonoTime now) const {
  const auto is_late = [now](MonoTime since) { return now - since >= kEngineLate; };
  const std::optional<MonoTime> reads = ahead_.reads_wait_since();
  return (engine_wait_ && is_late(engine_wait_->since)) || (reads && is_late(*reads));
}

bool Replica::is_fit_to_lead(MonoTime now) const {
  const bool disk_is_well = !disk_was_late_ || now - *disk_was_late_ >= kRecovery;
  const bool has_applied = running() && state_machine_.applied().index + kNewLeaderLagMax >= core_->last_index();
  return has_applied && !install_ && disk_is_well;
}

void Replica::give_way_if_disk_is_late(MonoTime now) {
  if (!running() || !is_disk_late(now)) return;
  disk_was_late_ = now;
  if (!takes_requests(now)) {
    for (WaitingRead& read : reads_.take_confirmed()) send_elsewhere(std::move(read));
    for (WaitingRead& read : reads_.take_fetched(UINT64_MAX)) send_elsewhere(std::move(read));
  }
  if (!leads() || core_->transfer_target() != kNobody || now < give_way_not_before_) return;
  // If the disks of all nodes are slow, nothing is won by a change. So the others must have shown that they are faster,
  // unless this node lacks the space that they have.
  const bool others_are_faster = is_log_stuck(now) && core_->commit_index() > core_->persisted_index();
  const bool others_take_more =
      host_.admission().log_full() || (host_.admission().is_disk_short() && has_quorum_with_space());
  if (!others_take_more && !is_engine_stuck(now) && !others_are_faster) return;
  // The disks of other nodes may be late, too. Such a node does not take over, so another one is tried each time.
  std::vector<NodeId> able;
  for (const raft::PeerStatus& peer : core_->peers(now)) {
    const bool has_more_space = host_.admission().log_full() || !host_.admission().is_peer_short(peer.id, now);
    if (peer.voter && peer.recently_active && peer.lacks_little && has_more_space) able.push_back(peer.id);
  }
  if (able.empty()) return;
  const NodeId successor = able[successors_tried_++ % able.size()];
  give_way_not_before_ = now + (successors_tried_ % able.size() == 0 ? kRecovery : kGiveWayPause);
  FLUX_PROBE("a leader whose disk is late gives way");
  log::warn("group {}: this node's disk is full or does not answer -> transferring leadership to node {}", id_,
            successor);
  transfer(successor, [](const Status&) {});
}

}  // namespace flux::node
