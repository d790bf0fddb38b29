// What a replica tells about itself, and the check of its invariants.
#include <algorithm>

#include "node/replica/replica.h"

namespace flux::node {
namespace {

// A confirmation wakes an idle group. It holds for longer than a group takes to become idle again.
constexpr Micros kConfirmationHolds = Millis(3'000);
constexpr Micros kCatchUpWait = Millis(2'000);

}  // namespace

bool Replica::leads_with_newest_state() const {
  // A new leader knows the newest state once it has applied an entry of its own term.
  return leads() && core_->term_at(core_->applied_index()) == core_->term() && core_->transfer_target() == kNobody;
}

void Replica::confirm_caught_up(api::AdminDone done) {
  const MonoTime now = host_.loop().now();
  const Status behind(ErrorCode::kUnavailable, "this node's replica is catching up");
  if (!running() || install_) return done(running() ? behind : halted_);
  const Index applied = state_machine_.applied().index;
  // A leader becomes idle only when every member has all its entries.
  const bool is_idle = core_->idles() && applied >= core_->commit_index();
  if (is_idle || (confirmed_ && confirmed_->index <= applied && now - confirmed_->at < kConfirmationHolds)) {
    return done({});
  }
  WaitingRead read(
      {.what = api::GetRequest{}, .consistency = api::Consistency::kLinearizable},
      [behind, done = std::move(done)](const api::ReadReply& reply) mutable {
        done(reply.status.ok() ? Status() : behind);
      },
      now + kCatchUpWait);
  read.may_reroute = false;
  submit(std::move(read));
}

api::GroupStatus Replica::status() const {
  api::GroupStatus status;
  status.id = id_;
  status.shards = static_cast<uint64_t>(
      std::count_if(state_machine_.shards().begin(), state_machine_.shards().end(), [](const kv::ShardInfo& shard) {
        return shard.state == kv::ShardState::kServing || shard.state == kv::ShardState::kGcing;
      }));
  if (!install_) status.keys = engine_->count();
  status.feed_bytes = state_machine_.feeds().bytes();
  status.feed_begin = state_machine_.feeds().begin();
  status.snapshot_index = last_snapshot_.index;
  status.evicted_keys = evictor_.evicted_keys();
  if (!running() && !ended_) status.halted = halted_.to_string();  // one that is being deleted needs no operator
  if (core_ == nullptr) return status;
  const raft::Membership& membership = core_->membership();
  status.role = membership.is_learner(core_->id()) ? "learner"
                : membership.contains(core_->id()) ? std::string(raft::to_string(core_->role()))
                                                   : "removed";
  status.term = core_->term();
  status.leader = core_->leader();
  status.commit_index = core_->commit_index();
  status.applied_index = core_->applied_index();
  status.first_index = core_->base_id().index + 1;
  status.last_index = core_->last_index();
  status.voters.assign(membership.voters.begin(), membership.voters.end());
  status.learners.assign(membership.learners.begin(), membership.learners.end());
  status.joint = membership.joint();
  status.idle = core_->idles();
  if (leads()) status.replication = replication();
  status.transactions = transactions();
  for (const raft::PeerStatus& peer : core_->peers(host_.loop().now())) {
    status.peers.push_back({.id = peer.id,
                            .state = std::string(raft::to_string(peer.state)),
                            .match = peer.match,
                            .recently_active = peer.recently_active});
  }
  return status;
}

void Replica::check_invariants() const {
  FLUX_CHECK(slots_.taken() == writes_.count() + reads_.count() + coordinator_.count());
  writes_.check_invariants();
  for (size_t i = 1; i < unpersisted_.size(); ++i) {
    // The reset of the log for a loaded snapshot comes first, although other records may be older.
    FLUX_CHECK(unpersisted_[i - 1].lsn <= unpersisted_[i].lsn || unpersisted_[i - 1].installed);
  }
  if (!running()) {
    FLUX_CHECK(writes_.count() == 0, "group {}: writes wait in a replica that has stopped", id_);
    return;
  }
  if (retiring_) FLUX_CHECK(writes_.bytes() == 0);
  const Index applied = state_machine_.applied().index;
  FLUX_CHECK(last_snapshot_.index <= applied);
  FLUX_CHECK(core_->applied_index() <= applied);
  FLUX_CHECK(committed_.empty() || committed_.front().index == applied + 1);
  // The core learns of an installed snapshot only when the reset of the log is durable.
  const bool installing = install_ || (!unpersisted_.empty() && unpersisted_.front().installed);
  if (!installing) FLUX_CHECK(applied <= core_->commit_index());
}

}  // namespace flux::node
