// Reads that need not wait for the leader (docs/design/0027-regions.md), and questions about the copies of a write.
#include <algorithm>

#include "node/replica/read_path.h"

#include "base/planted.h"

namespace flux::node {
namespace {

// A confirmation wakes an idle group. It holds for longer than a group takes to become idle again.
constexpr Micros kConfirmationHolds = Millis(3'000);
constexpr Micros kCatchUpWait = Millis(2'000);
constexpr Micros kCatchUpLook = Millis(100);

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
    if ((peer.match < index && !is_planted("wait_counts_all_peers")) || (index == Index() && !peer.recently_active))
      continue;
    ++count.copies;
    if (standbys.contains(peer.id)) ++on_standbys;
  }
  const size_t needed = wanted.durability == ReplicationMode::kAsync  ? 0
                        : wanted.durability == ReplicationMode::kSemi ? 1
                                                                      : std::max<size_t>(standbys.size(), 1);
  count.is_enough = count.copies >= wanted.copies && on_standbys >= needed;
  return count;
}

Status catching_up() { return {ErrorCode::kUnavailable, "this node's replica is catching up"}; }

}  // namespace

// Returns from which index on this replica can serve a read without asking anybody; nullopt if it must ask.
std::optional<Index> ReadPath::readable_at(WaitingRead& read) {
  if (read.consistency == api::Consistency::kStale) return Index(0);
  if (read.consistency == api::Consistency::kSession && may_ignore_other_groups(read) &&
      expects_commit(read.after(replica_.id()))) {
    return read.after(replica_.id());
  }
  // The process may have been paused since the turn began.
  if (read.consistency == api::Consistency::kBounded && confirmed_ &&
      host_.loop().precise_now() - confirmed_->at <= read.age_max()) {
    renew_confirmation(read.age_max());
    return confirmed_->index;
  }
  // The answer of the leader satisfies any level. After it, the next reads need not ask.
  if (read.consistency != api::Consistency::kLease) read.consistency = api::Consistency::kLinearizable;
  return std::nullopt;
}

// A key that has moved here came with all its writes. One that has moved away, and was written there, left this group
// in a configuration no later than that of the write.
bool ReadPath::may_ignore_other_groups(const WaitingRead& read) const {
  const std::optional<ConfigNum> theirs = read.config_of_others(replica_.id());
  const ConfigNum ours = state_machine_.config_num();
  return theirs && (*theirs <= ours || (*theirs <= replica_.facts.newest && replica_.facts.changed <= ours));
}

// A learner hears of every commit soon (raft::Options::learner_gather). A voter may not before the next heartbeat.
bool ReadPath::expects_commit(Index index) {
  if (index > core().commit_index() && index <= writes_.told_committed().index) {
    // replica_.step() would begin another round for the other waiting reads, even if the entry has not arrived.
    replica_.tell_core(raft::Committed{.entry = writes_.told_committed()});
    if (core().has_update()) replica_.wake();
  }
  if (index <= std::max(core().commit_index(), writes_.told_committed().index)) return true;
  return core().leader() != kNobody && core().membership().is_learner(core().id()) && !core().membership().rule.waits();
}

void ReadPath::renew_confirmation(Millis age_max) {
  const MonoTime now = replica_.clock(host_.loop().precise_now());
  if (now < std::max(renewed_at_, confirmed_ ? confirmed_->at : MonoTime()) + Micros(age_max) / kRenewalsInBound)
    return;
  renewed_at_ = now;
  const uint64_t ticket = replica_.new_ticket();
  renewals_.emplace(ticket, now);
  replica_.step(raft::ReadRequested{.ticket = ticket, .mode = raft::ReadMode::kLinearizable});
}

void ReadPath::note_confirmed(Index index, MonoTime asked_at) {
  if (!confirmed_ || confirmed_->at < asked_at) confirmed_ = {.index = index, .at = asked_at};
}

void ReadPath::confirm_caught_up(api::AdminDone done) {
  if (!replica_.running() || replica_.install) return done(replica_.running() ? catching_up() : replica_.halted);
  const Index applied = state_machine_.applied().index;
  // A leader becomes idle only when every member has all its entries.
  if ((core().idles() && applied >= core().commit_index()) || is_confirmed_through(applied)) {
    has_caught_up_ = true;
    return done({});
  }
  const MonoTime until = host_.loop().now() + kCatchUpWait;
  const auto probe = std::make_shared<api::AdminDone>(std::move(done));
  WaitingRead read(
      {.what = api::GetRequest{}, .consistency = api::Consistency::kLinearizable},
      [this, probe](const api::ReadReply& reply) {
        if (reply.status.ok()) has_caught_up_ = true;
        if (*probe != nullptr) std::exchange(*probe, nullptr)(reply.status.ok() ? Status() : catching_up());
      },
      until);
  read.may_reroute = false;
  submit(std::move(read));
  look_at_probe(probe, until);
}

bool ReadPath::is_confirmed_through(Index index) const {
  return confirmed_ && confirmed_->index <= index && host_.loop().now() - confirmed_->at < kConfirmationHolds;
}

// A long entry holds up the read of a probe on all replicas at once. If they all were not ready, a load balancer would
// take every node away, also from the other groups.
void ReadPath::look_at_probe(std::shared_ptr<api::AdminDone> probe, MonoTime until) {
  if (*probe == nullptr) return;
  if (replica_.has_paused_entry && replica_.running()) {
    if (has_caught_up_ && is_confirmed_through(core().commit_index())) return std::exchange(*probe, nullptr)(Status());
    if (host_.loop().now() >= until) return std::exchange(*probe, nullptr)(catching_up());
    renew_confirmation(Millis(0));
  }
  host_.loop().call_after(kCatchUpLook,
                          lifetime_.guard([this, probe = std::move(probe), until] { look_at_probe(probe, until); }));
}

void ReadPath::watch_copies(WaitingRead read) {
  read.watches_until = host_.loop().now() + read.copies()->wait;
  core().announce_commit();  // entries that are being gathered for learners leave now
  queue_.add_watching(std::move(read));
}

void ReadPath::look_at_watching() {
  const MonoTime now = host_.loop().now();
  const std::vector<raft::PeerStatus> peers = core().peers(now);
  for (WaitingRead& read : queue_.take_watching()) {
    const Index after = read.after(replica_.id());
    if (read.copies() != nullptr && !replica_.leads()) {
      send_elsewhere(std::move(read));
    } else if (read.copies() != nullptr) {
      const CopyCount count =
          count_copies(core(), peers, replica_.id() == kControlGroup ? core().last_index() : after, *read.copies());
      if (!count.is_enough && now < read.watches_until) {
        queue_.add_watching(std::move(read));
        continue;
      }
      const api::Item item{.found = count.is_enough, .key = replica_.facts.syncs_log ? "" : api::kUnsyncedCopies};
      api::ReadReply reply = reply_now();
      reply.items = {&item, 1};
      reply.count = count.copies;
      read.slot.free();
      read.done(reply);
    } else if (after <= state_machine_.applied().index) {
      queue_.add_confirmed(Index(0), one_read(std::move(read)));
    } else if (now < read.watches_until && expects_commit(after)) {
      queue_.add_watching(std::move(read));
    } else {
      read.consistency = api::Consistency::kLinearizable;
      queue_.add_new(std::move(read));
      replica_.wake();
    }
  }
}

}  // namespace flux::node
