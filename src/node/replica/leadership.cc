#include "node/replica/leadership.h"

#include <utility>
#include <vector>

#include "base/log.h"
#include "base/probe.h"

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

// The voter that answers, has space and is furthest along; kNobody if there is none. One without space would decline.
NodeId successor_with_space(const raft::Core& core, const Admission& admission, MonoTime now) {
  std::optional<raft::PeerStatus> best;
  for (const raft::PeerStatus& peer : core.peers(now)) {
    if (!peer.voter || !peer.recently_active || admission.is_peer_short(peer.id, now)) continue;
    if (!best || peer.match > best->match) best = peer;
  }
  return best ? best->id : kNobody;
}

}  // namespace

void Leadership::transfer(NodeId target, api::AdminDone done) {
  if (!replica_.running()) return done(replica_.halted);
  const MonoTime now = host_.loop().now();
  if (target == kNobody && replica_.leads() && host_.admission().is_some_peer_short(now))
    target = successor_with_space(core(), host_.admission(), now);
  const uint64_t ticket = replica_.new_ticket();
  transfers_.emplace(ticket, std::move(done));
  replica_.step(raft::TransferRequested{.ticket = ticket, .target = target});
}

void Leadership::on_result(const raft::TransferResult& result) {
  if (auto node = transfers_.extract(result.ticket)) node.mapped()(result.status);
}

void Leadership::fail_all(const Status& why) {
  for (auto& [ticket, done] : std::exchange(transfers_, {})) done(why);
}

bool Leadership::is_log_stuck(MonoTime now) const {
  // A follower in its last segment takes no entries that do not fit; see Replica::receive().
  if (!replica_.leads() && host_.admission().is_disk_short() && log_.is_in_last_segment()) return true;
  return replica_.running() && log_.oldest() != nullptr && now - log_.oldest()->since >= kDiskLate;
}

bool Leadership::is_engine_stuck(MonoTime now) const {
  const auto is_late = [now](MonoTime since) { return now - since >= kEngineLate; };
  const MonoTime requests = std::min(now, ahead_.requests_wait_since());
  return (committed_.engine_wait() && is_late(committed_.engine_wait()->since)) || is_late(requests);
}

bool Leadership::is_fit(MonoTime now) const {
  const bool disk_is_well = !disk_was_late_ || now - *disk_was_late_ >= kRecovery;
  const bool has_applied =
      replica_.running() && replica_.state_machine().applied().index + kNewLeaderLagMax >= core().last_index();
  return has_applied && !replica_.install && disk_is_well;
}

void Leadership::give_way(MonoTime now) {
  disk_was_late_ = now;
  if (!replica_.leads() || core().transfer_target() != kNobody || now < give_way_not_before_) return;
  // If the disks of all nodes are slow, nothing is won by a change. So the others must have shown that they are faster,
  // unless this node lacks the space that they have.
  const bool others_are_faster = is_log_stuck(now) && core().commit_index() > core().persisted_index();
  const bool others_take_more =
      host_.admission().log_full() || (host_.admission().is_disk_short() && replica_.has_quorum_with_space());
  const bool lacks_controller = host_.admission().lacks_controller();
  if (!others_take_more && !is_engine_stuck(now) && !others_are_faster && !lacks_controller) return;
  // The disks of other nodes may be late, too. Such a node does not take over, so another one is tried each time.
  std::vector<NodeId> able;
  for (const raft::PeerStatus& peer : core().peers(now)) {
    const bool has_more_space = host_.admission().log_full() || !host_.admission().is_peer_short(peer.id, now);
    if (peer.voter && peer.recently_active && peer.lacks_little && has_more_space) able.push_back(peer.id);
  }
  if (able.empty()) return;
  const NodeId successor = able[successors_tried_++ % able.size()];
  give_way_not_before_ = now + (successors_tried_ % able.size() == 0 ? kRecovery : kGiveWayPause);
  FLUX_PROBE("a leader whose disk is late gives way");
  log::warn("group {}: this node's {} -> transferring leadership to node {}", replica_.id(),
            lacks_controller ? "replica of group 0 has stopped" : "disk is full or does not answer", successor);
  transfer(successor, [](const Status&) {});
}

}  // namespace flux::node
