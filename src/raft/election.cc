// Roles, elections and the timers that drive them (paper, section 5.2; dissertation, sections 9.6 and 6.2).
#include "base/probe.h"
#include "raft/core.h"
#include "raft/quorum.h"

namespace flux::raft {

void Core::on_tick() {
  expire_reads();
  if (transfer_ && now_ >= transfer_->deadline) transfer_end({ErrorCode::kTimeout, "the target did not take over"});
  if (role_ != Role::kLeader) {
    if (now_ >= election_deadline_) on_election_timeout();
    return;
  }
  if (now_ >= gather_due_) gather_due_ = MonoTime::infinite(), flush_needed_ = true;
  check_quorum();
  if (role_ == Role::kLeader && now_ >= heartbeat_due_) {
    const bool idle = may_idle();
    if (idle_ && !idle) awake_since_ = now_;
    if (!idle_ && idle) FLUX_PROBE("a group has nothing to do");
    idle_ = idle;
    broadcast_heartbeat();
    transfer_advance();
  }
}

void Core::on_election_timeout() {
  if (!electable()) {
    // We cannot be elected. But we must stop reporting a leader that is silent.
    set_leader(kNobody);
    election_deadline_ = MonoTime::infinite();
    return;
  }
  trace("election timeout -> campaign");
  campaign();
}

void Core::campaign() {
  if (role_ == Role::kLeader || !electable()) return;
  if (options_.leader_lease && hears_leader()) {
    // Our promise to the last leader also forbids us to replace it ourselves.
    trace("promise to the last leader still binds -> wait");
    election_deadline_ = *leader_heard_ + options_.election_timeout_min + patience_;
    return;
  }
  ++counters_.elections_started;
  if (options_.pre_vote) return campaign_pre();
  campaign_real(false);
}

// Asks the voters whether they would elect us, without any effect on them. A node that cannot win thus keeps the term.
void Core::campaign_pre() {
  set_leader(kNobody);
  role_ = Role::kPreCandidate;
  draw_election_timeout();
  reset_election_timer();
  votes_.clear();
  trace("become pre-candidate, last={}", log_.last());
  for (const NodeId voter : membership().members()) {
    if (voter == id() || !membership().is_voter(voter)) continue;
    send_in_term(voter, term_ + 1, Vote{.pre = true, .last = log_.last()});
  }
  record_vote(id(), true);
}

void Core::campaign_real(bool transfer) {
  set_leader(kNobody);
  role_ = Role::kCandidate;
  ++term_;
  vote_ = id();
  draw_election_timeout();
  reset_election_timer();
  votes_.clear();
  trace("become candidate in t{}{}, last={}", term_, transfer ? " by transfer" : "", log_.last());
  // These leave once our vote for ourselves is durable. Only then does our own vote count: see count_own_vote().
  for (const NodeId voter : membership().members()) {
    if (voter == id() || !membership().is_voter(voter)) continue;
    send(voter, Vote{.transfer = transfer, .last = log_.last()});
  }
}

void Core::count_own_vote() {
  if (role_ != Role::kCandidate || votes_.contains(id())) return;
  if (durable_hard_state_ == hard_state()) record_vote(id(), true);
}

// Only the first answer of each voter counts. Answers of other nodes are stored, but joint_vote() ignores them.
void Core::record_vote(NodeId from, bool granted) {
  votes_.emplace(from, granted);
  const Membership& config = membership();
  const quorum::Verdict verdict = quorum::joint_vote(config.voters, config.outgoing, [&](NodeId node) {
    const auto vote = votes_.find(node);
    if (vote == votes_.end()) return quorum::Answer::kNone;
    return vote->second ? quorum::Answer::kYes : quorum::Answer::kNo;
  });
  if (verdict == quorum::Verdict::kPending) return;
  if (verdict == quorum::Verdict::kLost) {
    FLUX_PROBE("a candidate loses");
    trace("a quorum refuses -> follower");
    return become_follower(term_, kNobody);
  }
  if (role_ == Role::kPreCandidate) return campaign_real(false);
  // Without our own vote on disk we might, after a crash, vote for another node in a term that we led.
  if (durable_hard_state_ == hard_state()) become_leader();
}

void Core::become_follower(Term term, NodeId leader) {
  FLUX_CHECK(term >= term_);
  const Role before = role_;
  role_ = Role::kFollower;
  votes_.clear();
  if (term > term_) {
    term_ = term;
    vote_ = kNobody;
    draw_election_timeout();
  }
  if (before == Role::kLeader) leave_leadership();
  set_leader(leader);
  if (leader != kNobody) leader_heard_ = now_;
  // A higher term alone does not reset a follower's timer. Otherwise a candidate that cannot win could keep others from
  // becoming candidates.
  if (before != Role::kFollower || leader != kNobody) reset_election_timer();
  trace("become follower in t{}, leader={}", term_, leader_);
}

void Core::become_leader() {
  FLUX_CHECK(role_ == Role::kCandidate);
  trace("become leader in t{}", term_);
  ++counters_.elections_won;
  role_ = Role::kLeader;
  votes_.clear();
  set_leader(id());
  progress_.clear();
  round_ = 0;
  rounds_.clear();
  lease_dropped_ = false;
  commit_limit_.reset();
  marks_.clear();
  standby_asked_at_.reset();
  fence_rounds_.clear();
  idle_ = false;
  active_at_ = now_;
  awake_since_ = now_;
  uncommitted_bytes_ = log_.charge(commit_ + 1, log_.last().index);
  sync_progress();
  // Nothing of earlier terms commits, no read is answered and no membership changes before our first entry commits
  // (paper, sections 5.4.2 and 8).
  term_start_ = append_own(EntryType::kNoop, {}).index;
  start_round();  // the appends with this entry carry the round
  heartbeat_due_ = now_ + options_.heartbeat_interval;
}

void Core::leave_leadership() {
  progress_.clear();
  rounds_.clear();
  uncommitted_bytes_ = 0;
  fail_reads("leadership was lost");
}

void Core::set_leader(NodeId leader) {
  if (leader == leader_) return;
  patience_ = Micros(0);
  leader_ = leader;
  leader_since_ = Index(0);
  if (farthest_ != Micros(0) && leader != kNobody) draw_election_timeout();  // the order of the others has changed
  if (role_ != Role::kLeader) fail_reads("the leader changed");
  if (transfer_ && leader != kNobody) {
    transfer_end(leader == transfer_->target ? Status() : Status(ErrorCode::kUnavailable, "another node took over"));
  }
}

void Core::draw_election_timeout() {
  if (const Micros round_trip = voters_round_trip(leader_); round_trip != Micros(0)) {
    // The first voter waits as long as the first of two does by chance. A candidate also needs time for its answers.
    const Micros first =
        options_.election_timeout_min + (options_.election_timeout_max - options_.election_timeout_min) / 3;
    const Micros jitter(static_cast<int64_t>(rng_.below(static_cast<uint64_t>(round_trip.count()) / 4)));
    election_timeout_ = first + wait_for_turn(leader_) + jitter + (leader_ == kNobody ? round_trip : Micros(0));
    return;
  }
  const auto min = static_cast<uint64_t>(options_.election_timeout_min.count());
  const auto max = static_cast<uint64_t>(options_.election_timeout_max.count());
  election_timeout_ = Micros(static_cast<int64_t>(rng_.between(min, max)));
}

void Core::reset_election_timer() { election_deadline_ = now_ + election_timeout_ + patience_; }

// True if this replica may become a candidate. Voters of the newest membership may. While that one is not committed,
// voters of the previous one may too: such a voter may be the only node that has the entry, and then no other node can
// win against its log (dissertation, section 4.2.2).
bool Core::electable() const {
  if (installing_) return false;
  if (membership().is_voter(id())) return true;
  size_t newest = configs_.size() - 1;
  while (newest > 0 && configs_[newest].second.is_forced) --newest;  // these have the voters of the one before
  return newest > 0 && configs_[newest].first > commit_ && configs_[newest - 1].second.is_voter(id());
}

// True if we must not help to replace the leader.
bool Core::hears_leader() const {
  if (!options_.check_quorum) return false;
  if (role_ == Role::kLeader) return true;  // a leader without a quorum steps down by itself
  if (!leader_heard_ || now_ >= *leader_heard_ + options_.election_timeout_min + patience_) return false;
  // With leases our answer was a promise to the leader of that time, even if we no longer know who it was.
  return leader_ != kNobody || options_.leader_lease;
}

// Steps down if no quorum has answered for an election timeout. Another node may lead already, without our knowledge.
void Core::check_quorum() {
  if (!options_.check_quorum) return;
  const Membership& config = membership();
  const MonoTime heard = quorum::joint_value(config.voters, config.outgoing, [&](NodeId node) {
    return node == id() ? now_ : std::max(progress_.at(node).heard, awake_since_);
  });
  if (now_ - heard < options_.election_timeout_max + patience_asked() + farthest_) return;
  FLUX_PROBE("a leader has lost its quorum");
  trace("no quorum heard for {} ms -> step down", (now_ - heard).count() / 1000);
  become_follower(term_, kNobody);
}

// A node excuses only the time that it has lost itself, so it still notices a silent peer while it is often busy.
void Core::on_busy(const Busy& busy) {
  const bool is_own = busy.node == id();
  for (auto& [node, peer] : progress_) {
    if (is_own) peer.heard = std::min(now_, std::max(peer.heard, awake_since_) + busy.time);
    if (node == busy.node) peer.heard = now_;
  }
  if (role_ != Role::kFollower || leader_ == kNobody || election_deadline_ == MonoTime::infinite()) return;
  const MonoTime latest = now_ + election_timeout_ + patience_;
  if (is_own) election_deadline_ = std::max(election_deadline_, std::min(latest, election_deadline_ + busy.time));
  if (busy.node == leader_) election_deadline_ = std::max(election_deadline_, latest);
}

void Core::on_leader_gone(NodeId node) {
  if (role_ != Role::kFollower || node == kNobody || leader_ != node) return;
  // The leader may be back at once. But it asked for patience over a connection that is gone, so that no longer counts.
  if (patience_ > Micros(0)) {
    patience_ = Micros(0);
    election_deadline_ = std::min(election_deadline_, now_ + election_timeout_);
  }
  // With pre-vote a wrong report is harmless. With leases a forgotten leader may still serve reads, relying on our
  // promise.
  if (!options_.pre_vote || !options_.check_quorum || options_.leader_lease) return;
  FLUX_PROBE("the leader's connection breaks");
  trace("leader {} is gone -> forget it", node);
  set_leader(kNobody);
  const Micros by_chance(
      static_cast<int64_t>(rng_.between(0, static_cast<uint64_t>(options_.leader_gone_delay_max.count()))));
  const Micros delay = voters_round_trip(node) == Micros(0) ? by_chance : wait_for_turn(node);
  election_deadline_ = std::min(election_deadline_, now_ + delay);
}

}  // namespace flux::raft
