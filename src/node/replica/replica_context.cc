#include "node/replica/replica_context.h"

#include "api/errors.h"
#include "base/log.h"
#include "base/planted.h"
#include "raft/quorum.h"

namespace flux::node {

Status standbys_are_silent() {
  return api::no_replicas("start them, or go on without them: 'fluxctl replication mode async --force'");
}

ReplicaContext::ReplicaContext(ReplicaHost& host, Origin origin, std::unique_ptr<engine::Engine> engine, Rng rng,
                               Events events)
    : host_(host),
      origin_(origin),
      events_(std::move(events)),
      engine_(std::move(engine)),
      state_machine_(origin.id, *engine_, host.replica_options().limits, origin.system,
                     is_control() ? kv::Sharding::kOff : kv::Sharding::kOn),
      rng_(rng),
      next_ticket_(rng_.next() / 2) {
  engine_->set_dispose([&host](std::shared_ptr<void> garbage) {
    host.long_work().side_thread.submit(
        host.loop(), [garbage = std::move(garbage)]() mutable { garbage.reset(); }, [] {}, [] {});
  });
}

void ReplicaContext::halt(Status why) {
  if (!running()) return;
  halted = with_known_versions(std::move(why));
  log::error("group {}: {} -> this replica stops", id(), halted.to_string());
  events_.halted();
}

bool ReplicaContext::leads_with_newest_state() const {
  // A new leader knows the newest state once it has applied an entry of its own term.
  return leads() && core_->term_at(core_->applied_index()) == core_->term() && core_->transfer_target() == kNobody;
}

// During a transfer of leadership, writes wait for the next leader.
Status ReplicaContext::check_space(bool erases_only) const {
  const bool keeps_leading = leads() && core_->transfer_target() == kNobody;
  if (!keeps_leading || is_control()) return {};
  FLUX_RETURN_IF_ERROR(host_.admission().check_disk(erases_only && !is_planted("full_disk_refuses_deletions")));
  if (erases_only || has_quorum_with_space()) return {};
  return {ErrorCode::kNoSpace,
          "no space left on the disk of the log of other nodes, except for a reserve: delete some data"};
}

bool ReplicaContext::may_grow() const { return !host_.admission().over_memory() && check_space(false).ok(); }

bool ReplicaContext::has_quorum_with_space() const {
  const Admission& admission = host_.admission();
  const MonoTime now = host_.loop().now();
  if (!admission.is_disk_short() && !admission.is_some_peer_short(now)) return true;
  // A silent node stores nothing, so the others would use up their reserves in its place.
  const std::vector<raft::PeerStatus> peers = core_->peers(now);
  const auto is_short = [&](const raft::PeerStatus& peer) { return admission.is_peer_short(peer.id, now); };
  if (!admission.is_disk_short() && std::ranges::none_of(peers, is_short)) return true;
  const auto has_space = [&](NodeId node) {
    if (node == core_->id()) return admission.is_disk_short() ? 0 : 1;
    const auto peer = std::ranges::find(peers, node, &raft::PeerStatus::id);
    return peer != peers.end() && (is_short(*peer) || peer->is_silent) ? 0 : 1;
  };
  // A standby that commits wait for needs its reserve just as a voter does.
  return raft::quorum::decided_value(core_->membership(), has_space) == 1;
}

}  // namespace flux::node
