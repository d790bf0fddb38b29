// Reads that need not wait for the leader (docs/design/0027-regions.md), and questions about the copies of a write.
#include <algorithm>

#include "api/errors.h"
#include "node/replica/replica.h"

namespace flux::node {
namespace {

// A confirmation takes up to two round trips. With this many in each bound, that may be three quarters of the bound.
constexpr int kRenewalsInBound = 4;

struct CopyCount {
  uint64_t copies = 0;
  bool is_enough = false;
};

// The log of a deposed leader may have another entry at an index that it has not committed.
CopyCount count_copies(const raft::Core& leader, std::span<const raft::PeerStatus> peers, Index index,
                       const api::CopiesRequest& wanted) {
  if (index > leader.commit_index()) return {};
  const raft::NodeSet& standbys = leader.membership().rule.standbys;
  CopyCount count;
  size_t on_standbys = 0;
  for (const raft::PeerStatus& peer : peers) {
    if (peer.match < index || (index == Index() && !peer.recently_active)) continue;
    ++count.copies;
    if (standbys.contains(peer.id)) ++on_standbys;
  }
  const size_t needed = wanted.durability == ReplicationMode::kAsync  ? 0
                        : wanted.durability == ReplicationMode::kSemi ? 1
                                                                      : std::max<size_t>(standbys.size(), 1);
  count.is_enough = count.copies >= wanted.copies && on_standbys >= needed;
  return count;
}

api::Lag to_api(const raft::Lag& lag) {
  return {.entries = lag.entries, .bytes = lag.bytes, .micros = static_cast<uint64_t>(lag.age.count())};
}

api::CopyState state_of(const raft::PeerStatus& peer) {
  if (!peer.recently_active) return api::CopyState::kSilent;
  if (peer.state == raft::ProgressState::kSnapshot) return api::CopyState::kSnapshot;
  return peer.has_caught_up() ? api::CopyState::kStreaming : api::CopyState::kCatchingUp;
}

}  // namespace

Status standbys_are_silent() {
  return api::no_replicas("start them, or go on without them: 'fluxctl replication mode async --force'");
}

// A key that has moved here came with all its writes. One that has moved away, and was written there, left this group
// in a configuration no later than that of the write.
bool Replica::may_ignore_other_groups(const WaitingRead& read) const {
  const std::optional<ConfigNum> theirs = read.config_of_others(id_);
  const ConfigNum ours = state_machine_.config_num();
  return theirs && (*theirs <= ours || (*theirs <= facts.newest && facts.changed <= ours));
}

// A learner hears of every commit soon (raft::Options::learner_gather). A voter may not before the next heartbeat.
bool Replica::expects_commit(Index index) {
  if (index > core_->commit_index() && index <= told_committed_.index) {
    // step() would begin another round for the other waiting reads, even if the entry has not arrived.
    core_->step(clock(host_.loop().now()), raft::Committed{.entry = told_committed_});
    if (core_->has_update()) host_.wake(*this);
  }
  if (index <= std::max(core_->commit_index(), told_committed_.index)) return true;
  return core_->leader() != kNobody && core_->membership().is_learner(core_->id()) && !core_->membership().rule.waits();
}

void Replica::renew_confirmation(Millis age_max) {
  const MonoTime now = clock(host_.loop().precise_now());
  if (now < std::max(renewed_at_, confirmed_->at) + Micros(age_max) / kRenewalsInBound) return;
  renewed_at_ = now;
  const uint64_t ticket = next_ticket_++;
  renewals_.emplace(ticket, now);
  step(raft::ReadRequested{.ticket = ticket, .mode = raft::ReadMode::kLinearizable});
}

void Replica::note_confirmed(Index index, MonoTime asked_at) {
  if (!confirmed_ || confirmed_->at < asked_at) confirmed_ = {.index = index, .at = asked_at};
}

void Replica::watch_copies(WaitingRead read) {
  read.watches_until = host_.loop().now() + read.copies()->wait;
  core_->announce_commit();  // entries that are being gathered for learners leave now
  reads_.add_watching(std::move(read));
}

void Replica::look_at_watching() {
  const MonoTime now = host_.loop().now();
  const std::vector<raft::PeerStatus> peers = core_->peers(now);
  for (WaitingRead& read : reads_.take_watching()) {
    const Index after = read.after(id_);
    if (read.copies() != nullptr && !leads()) {
      send_elsewhere(std::move(read));
    } else if (read.copies() != nullptr) {
      const CopyCount count =
          count_copies(*core_, peers, id_ == kControlGroup ? core_->last_index() : after, *read.copies());
      if (!count.is_enough && now < read.watches_until) {
        reads_.add_watching(std::move(read));
        continue;
      }
      const api::Item item{.found = count.is_enough, .key = facts.syncs_log ? "" : api::kUnsyncedCopies};
      api::ReadReply reply = reply_now();
      reply.items = {&item, 1};
      reply.count = count.copies;
      read.slot.free();
      read.done(reply);
    } else if (after <= state_machine_.applied().index) {
      reads_.add_confirmed(Index(0), one_read(std::move(read)));
    } else if (now < read.watches_until && expects_commit(after)) {
      reads_.add_watching(std::move(read));
    } else {
      read.consistency = api::Consistency::kLinearizable;
      reads_.add_new(std::move(read));
      host_.wake(*this);
    }
  }
}

api::GroupReplication Replica::replication() const {
  const MonoTime now = host_.loop().now();
  const raft::Membership& membership = core_->membership();
  const raft::CommitRule& rule = membership.rule;
  const bool is_committed = core_->membership_index() <= core_->commit_index();
  api::GroupReplication replication{.group = id_,
                                    .leader = core_->id(),
                                    .mode = rule.mode,
                                    .fence_after_ms = static_cast<uint64_t>(rule.fence_after.count() / 1000),
                                    .mode_revision = is_committed ? rule.revision : 0,
                                    .lacks_standbys = core_->lacks_standbys(now),
                                    .copies = {}};
  for (const raft::PeerStatus& peer : core_->peers(now)) {
    if (peer.voter) continue;
    replication.copies.push_back(
        {.node = peer.id,
         .state = state_of(peer),
         .counts = rule.standbys.contains(peer.id),
         .synced = to_api(core_->lag_behind(peer.match, now)),
         .applied = to_api(core_->lag_behind(peer.applied != Index() ? peer.applied : peer.match, now))});
  }
  return replication;
}

}  // namespace flux::node
