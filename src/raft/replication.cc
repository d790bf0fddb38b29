// The leader's side of replication: proposals, appends, heartbeats and commit (paper, sections 5.3 and 5.4).
#include <utility>

#include "base/planted.h"
#include "base/probe.h"
#include "raft/core.h"
#include "raft/quorum.h"

namespace flux::raft {

Status Core::may_propose() const {
  if (role_ != Role::kLeader) return {ErrorCode::kNotLeader, "not the leader"};
  if (transfer_) return {ErrorCode::kUnavailable, "leadership is being transferred"};
  if (!membership().is_voter(id())) return {ErrorCode::kUnavailable, "the leader is leaving the group"};
  return {};
}

bool Core::has_room_for(size_t data_bytes) const {
  return uncommitted_bytes_ == 0 ||
         uncommitted_bytes_ + data_bytes + Log::kEntryOverhead <= options_.uncommitted_bytes_max;
}

void Core::on_proposal(Proposal&& proposal) {
  if (Status status = may_propose(); !status.ok()) return refuse(proposal.ticket, std::move(status));
  if (proposal.data.size() > options_.entry_bytes_max) {
    return refuse(proposal.ticket, {ErrorCode::kTooLarge, "the proposal is larger than an entry may be"});
  }
  if (!has_room_for(proposal.data.size())) {
    return refuse(proposal.ticket, {ErrorCode::kOverloaded, "too much is waiting for a quorum"});
  }
  const EntryId entry = append_own(EntryType::kCommand, std::move(proposal.data));
  out_.proposals.push_back({.ticket = proposal.ticket, .status = {}, .id = entry});
}

void Core::refuse(uint64_t ticket, Status why) {
  ++counters_.proposals_refused;
  out_.proposals.push_back({.ticket = ticket, .status = std::move(why), .id = {}});
}

EntryId Core::append_own(EntryType type, SharedBytes data) {
  end_idling();
  const EntryId entry{.index = log_.last().index + 1, .term = term_};
  uncommitted_bytes_ += data.size() + Log::kEntryOverhead;
  marks_.add(entry.index, data.size(), now_);
  log_.append({.index = entry.index, .term = term_, .type = type, .data = std::move(data)});
  flush_needed_ = true;
  return entry;
}

// Sends everything that has become necessary since the last update.
void Core::flush() {
  if (!std::exchange(flush_needed_, false)) return;
  if (role_ != Role::kLeader) return forward_reads();
  start_reads();
  if (low_traffic_ && appends_say_it()) {
    start_round();
    heartbeat_due_ = next_heartbeat();
  }
  for (auto& [node, peer] : progress_) {
    flush_peer(node, peer);
    if (failed_) return;
  }
}

void Core::flush_peer(NodeId to, Progress& peer) {
  switch (peer.state) {
    case ProgressState::kProbe:
      if (!peer.probe_sent) send_append(to, peer);
      return;
    case ProgressState::kReplicate:
      if (peer.is_gathered) return flush_learner(to, peer);
      while (peer.next <= log_.last().index && (!is_window_full(peer) || is_planted("window_is_ignored"))) {
        if (!send_append(to, peer)) return;
      }
      if (lacks_commit(peer)) send_heartbeat(to, peer, false);
      return;
    case ProgressState::kSnapshot:
      request_snapshot(to, peer);
      return;
  }
}

// True if flush_peer() would send something.
bool Core::has_words_for(const Progress& peer) const {
  return peer.state != ProgressState::kReplicate || peer.next <= log_.last().index || lacks_commit(peer);
}

bool Core::lacks_commit(const Progress& peer) const {
  const Index needed = options_.announce_commits ? commit_ : std::max(announced_, peer.reads);
  return peer.commit_sent < std::min(needed, peer.match);
}

void Core::announce(Index committed) {
  announced_ = std::max(announced_, committed);
  flush_needed_ = true;
}

// Sends one append that starts at peer.next. Requests a snapshot instead if the log no longer has the entry before, or
// if that entry is older than the peer's stay in the group. Returns true if the next append may follow.
bool Core::send_append(NodeId to, Progress& peer) {
  const Index prev = peer.next - 1;
  const std::optional<Term> prev_term = log_.term_at(prev);
  if (!prev_term || prev < peer.since) {
    FLUX_PROBE("a peer needs what the log no longer has");
    return request_snapshot(to, peer), false;
  }
  Append append{.prev = {.index = prev, .term = *prev_term}, .commit = commit_, .round = round_, .since = peer.since};
  size_t bytes = 0;
  Index last = prev;
  if (peer.next <= log_.last().index) {
    Result<std::vector<Entry>> entries = log_.read(peer.next, log_.last().index, options_.append_bytes_max);
    if (!entries.ok()) return fail(std::move(entries).status()), false;
    for (const Entry& entry : *entries) bytes += Log::charge(entry);
    last = entries->back().index;
    append.entries = std::move(*entries);
  }
  peer.on_sent(last, bytes, round_);
  peer.commit_sent = std::max(peer.commit_sent, std::min(commit_, last));
  send(to, std::move(append));
  return true;
}

void Core::broadcast_heartbeat() {
  start_round();
  for (auto& [node, peer] : progress_) send_heartbeat(node, peer, true);
  heartbeat_due_ = next_heartbeat();
  flush_needed_ = true;
}

void Core::send_heartbeat(NodeId to, Progress& peer, bool wants_reply) {
  // Not above match: after it, the peer's log may differ from ours.
  const Index commit = std::min(commit_, peer.match);
  peer.commit_sent = std::max(peer.commit_sent, commit);
  send(to, Heartbeat{.commit = commit,
                     .round = round_,
                     .since = peer.since,
                     .wants_reply = wants_reply,
                     .patience = patience_asked()});
}

void Core::on_hold_commit(const HoldCommit& hold) {
  if (role_ != Role::kLeader || hold.on == commit_limit_.has_value()) return;
  commit_limit_ = hold.on ? std::optional(log_.last().index) : std::nullopt;
  if (!hold.on) maybe_commit();
}

// Commits entries that a quorum has on disk, if the last of them is of our own term (paper, section 5.4.2). We count
// for the quorum only if we are a voter, and only with entries that our own disk has.
void Core::maybe_commit() {
  const Membership& config = membership();
  const Index held = quorum::decided_value(
      config, [&](NodeId node) { return node == id() ? log_.persisted() : progress_.at(node).match; });
  if (held <= commit_ || (config.is_bound() && is_fenced(now_))) return;
  if (log_.term_at(held) != term_ && !is_planted("commits_older_terms")) {
    FLUX_PROBE("a quorum holds an entry of an older term");
    return;
  }
  const Index next = commit_limit_ ? std::min(held, *commit_limit_) : held;  // the limit is of our term, too
  if (next <= commit_) return;
  trace("quorum holds {}^{} -> commit", next, term_);
  commit_to(next);
}

// REQUIRES: no other leader can ever have another entry at `index`.
void Core::commit_to(Index index) {
  FLUX_CHECK(index <= log_.last().index, "commit {} beyond {}", index, log_.last());
  if (index <= commit_) return;
  uncommitted_bytes_ -= std::min(uncommitted_bytes_, log_.charge(commit_ + 1, index));
  commit_ = index;
  flush_needed_ = true;
  if (role_ != Role::kLeader || commit_ < term_start_) return;
  // Followers learn from our first entry what became of older ones, and requests may wait for that.
  announce(term_start_);
  if (membership_index() <= commit_) on_config_committed();
}

// Returns the peer that has sent an answer in our term. Returns null if we do not lead, or if the answer is invalid and
// was dropped.
Progress* Core::heard_from(const Message& message, Index since, uint64_t round, Index applied) {
  if (role_ != Role::kLeader) return nullptr;
  const auto found = progress_.find(message.from);
  if (found == progress_.end()) return drop(message, "not a member"), nullptr;
  Progress& peer = found->second;
  if (since != peer.since) return drop(message, "answers an earlier stay in the group"), nullptr;
  if (round > round_) return drop(message, "impossible round"), nullptr;
  peer.heard = now_;
  peer.answered = true;
  if (applied != Index()) peer.applied = applied;
  if (round > peer.round) {
    peer.round = round;
    if (!fence_rounds_.empty()) extend_fence(message.from, round);
    confirm_reads();
  }
  return &peer;
}

}  // namespace flux::raft
