// What a replica tells about itself, and the check of its invariants.
#include <algorithm>

#include "node/replica/replica.h"

namespace flux::node {
namespace {

api::Lag to_api(const raft::Lag& lag) {
  return {.entries = lag.entries, .bytes = lag.bytes, .micros = static_cast<uint64_t>(lag.age.count())};
}

api::CopyState state_of(const raft::PeerStatus& peer) {
  if (!peer.recently_active) return api::CopyState::kSilent;
  if (peer.state == raft::ProgressState::kSnapshot) return api::CopyState::kSnapshot;
  return peer.has_caught_up() ? api::CopyState::kStreaming : api::CopyState::kCatchingUp;
}

api::GroupReplication replication(const ReplicaContext& replica) {
  const MonoTime now = replica.host().loop().now();
  const raft::Membership& membership = replica.core().membership();
  const raft::CommitRule& rule = membership.rule;
  const bool is_committed = replica.core().membership_index() <= replica.core().commit_index();
  api::GroupReplication replication{.group = replica.id(),
                                    .leader = replica.core().id(),
                                    .mode = rule.mode,
                                    .fence_after_ms = static_cast<uint64_t>(rule.fence_after.count() / 1000),
                                    .mode_revision = is_committed ? rule.revision : 0,
                                    .lacks_standbys = replica.core().lacks_standbys(now),
                                    .copies = {}};
  for (const raft::PeerStatus& peer : replica.core().peers(now)) {
    if (peer.voter) continue;
    replication.copies.push_back(
        {.node = peer.id,
         .state = state_of(peer),
         .counts = rule.standbys.contains(peer.id),
         .synced = to_api(replica.core().lag_behind(peer.match, now)),
         .applied = to_api(replica.core().lag_behind(peer.applied != Index() ? peer.applied : peer.match, now))});
  }
  return replication;
}

api::GroupTransactions transactions(const ReplicaContext& replica, const Coordinator& coordinator) {
  constexpr size_t kListedMax = 100;
  constexpr size_t kKeyBytesListed = 128;
  api::GroupTransactions shown{.counts = coordinator.counts(),
                               .waiting = coordinator.count(),
                               .locks = replica.state_machine().locks().all().size(),
                               .decisions = replica.state_machine().transactions().decisions().size(),
                               .crossing = coordinator.crossing_prefixes()};
  const WallMillis now = std::max(replica.host().wall_now(), wall_of(replica.state_machine().last_version()));
  for (const auto& [id, lock] : replica.state_machine().locks().all()) {
    shown.oldest.push_back({.group = replica.id(),
                            .id = kv::to_string(id),
                            .coordinator = id.group,
                            .age_ms = now - wall_of(lock.version),
                            .keys = lock.keys.size(),
                            .ranges = lock.ranges.size(),
                            .first_key = lock.keys.empty() ? "" : lock.keys.front().substr(0, kKeyBytesListed)});
  }
  std::ranges::sort(shown.oldest, std::greater(), &api::ShownLock::age_ms);
  shown.oldest.resize(std::min(shown.oldest.size(), kListedMax));
  return shown;
}

}  // namespace

api::GroupStatus Replica::status() const {
  api::GroupStatus status;
  status.id = id();
  status.shards = static_cast<uint64_t>(
      std::count_if(state_machine().shards().begin(), state_machine().shards().end(), [](const kv::ShardInfo& shard) {
        return shard.state == kv::ShardState::kServing || shard.state == kv::ShardState::kGcing;
      }));
  if (!context_.install) status.keys = engine().count();
  status.feed_bytes = state_machine().feeds().bytes();
  status.feed_begin = state_machine().feeds().begin();
  status.snapshot_index = log_.last_snapshot().index;
  status.evicted_keys = evictor_.evicted_keys();
  // A replica that is being deleted needs no operator.
  if (!running() && !ended_) status.halted = context_.halted.to_string();
  if (!context_.has_core()) return status;
  const raft::Membership& membership = core().membership();
  status.role = membership.is_learner(core().id()) ? "learner"
                : membership.contains(core().id()) ? std::string(raft::to_string(core().role()))
                                                   : "removed";
  status.term = core().term();
  status.leader = core().leader();
  status.commit_index = core().commit_index();
  status.applied_index = core().applied_index();
  status.first_index = core().base_id().index + 1;
  status.last_index = core().last_index();
  status.voters.assign(membership.voters.begin(), membership.voters.end());
  status.learners.assign(membership.learners.begin(), membership.learners.end());
  status.joint = membership.joint();
  status.idle = core().idles();
  if (leads()) status.replication = replication(context_);
  status.transactions = transactions(context_, writes_.coordinator());
  for (const raft::PeerStatus& peer : core().peers(host_.loop().now())) {
    status.peers.push_back({.id = peer.id,
                            .state = std::string(raft::to_string(peer.state)),
                            .match = peer.match,
                            .recently_active = peer.recently_active});
  }
  return status;
}

void Replica::check_invariants() const {
  const WriteQueue& writes = writes_.queue();
  FLUX_CHECK(requests() == writes.count() + reads_.count() + writes_.coordinator().count() + ahead_.waiting_steps());
  writes.check_invariants();
  log_.check_invariants();
  if (!running()) {
    FLUX_CHECK(writes.count() == 0, "group {}: writes wait in a replica that has stopped", id());
    return;
  }
  if (context_.is_retiring) FLUX_CHECK(writes.bytes() == 0);
  const Index applied = state_machine().applied().index;
  FLUX_CHECK(log_.last_snapshot().index <= applied);
  FLUX_CHECK(core().applied_index() <= applied);
  FLUX_CHECK(committed_.empty() || committed_.front().index == applied + 1);
  // The core learns of an installed snapshot only when the reset of the log is durable.
  const bool installing = context_.install || (log_.oldest() != nullptr && log_.oldest()->installed);
  if (!installing) FLUX_CHECK(applied <= core().commit_index());
}

}  // namespace flux::node
