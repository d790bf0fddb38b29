// Membership changes (dissertation, chapter 4). A membership takes effect when it is appended. Only one change runs at
// a time, and a change of more than one voter goes through a joint membership.
#include "base/planted.h"
#include "base/probe.h"
#include "raft/core.h"

namespace flux::raft {

void Core::on_config_proposed(ConfigProposed&& proposed) {
  const auto decide = [&]() -> Result<Membership> {
    if (role_ != Role::kLeader) return Status(ErrorCode::kNotLeader, "not the leader");
    FLUX_RETURN_IF_ERROR(config_change_allowed(proposed.change.is_forced));
    FLUX_TRY(Membership next, apply_change(membership(), proposed.change, joining_since()));
    for (const ConfigStep& step : proposed.change.steps) {
      const bool promotes = step.kind == ConfigStepKind::kPromote && membership().is_learner(step.node);
      if (promotes) FLUX_RETURN_IF_ERROR(ready_to_promote(step.node, now_));
    }
    return next;
  };
  const Result<Membership> next = decide();
  if (!next.ok()) {
    trace("membership change -> refuse, {}", next.status().to_string());
    return refuse(proposed.ticket, next.status());
  }
  const EntryId entry = append_config(*next, proposed.change.context.view());
  out_.proposals.push_back({.ticket = proposed.ticket, .status = {}, .id = entry});
}

void Core::on_force_membership(const ForceMembership& force) {
  if (installing_ || membership().voters.empty()) return trace("membership by force without a log -> ignore");
  Membership next{.voters = {id()}};
  for (const NodeId node : force.learners) {
    if (node != id() && membership().contains(node)) next.learners.insert(node);
  }
  for (const auto& [node, since] : membership().since) {
    if (next.contains(node)) next.since.emplace(node, since);
  }
  next.rule = membership().rule;
  for (const NodeId node : membership().rule.standbys) {
    if (!next.is_learner(node)) next.rule.standbys.erase(node);
  }
  if (next.rule.standbys.empty()) next.rule = {};
  become_follower(std::max(term_, force.above) + 1, kNobody);
  const Index index = log_.last().index + 1;
  log_.append(
      {.index = index, .term = term_, .type = EntryType::kConfig, .data = encode_config(next, force.context.view())});
  push_config(index, std::move(next));
  trace("membership {} at {} by force", to_string(membership()), log_.last());
  campaign_real(false);
}

Status Core::config_change_allowed(bool is_forced) const {
  if (transfer_) return {ErrorCode::kUnavailable, "leadership is being transferred"};
  if (is_forced) return {};  // it changes no majority
  // A leader that has not committed in its own term cannot know whether an older change is still under way, and the
  // majorities of two unfinished changes need not overlap.
  if (commit_ < term_start_) return {ErrorCode::kPrecondition, "the leader has not committed in its term yet"};
  if (membership_index() > commit_ && !is_planted("two_changes_at_once"))
    return {ErrorCode::kPrecondition, "another membership change is not committed"};
  if (membership().is_changing()) return {ErrorCode::kPrecondition, "a joint membership change is under way"};
  return {};
}

// OK if the learner has caught up. A voter that must first copy the log would count against the quorum all that time
// (dissertation, section 4.2.1).
Status Core::ready_to_promote(NodeId node, MonoTime now) const {
  const auto found = progress_.find(node);
  if (found == progress_.end()) return {ErrorCode::kPrecondition, fmt::format("no learner {} is known here", node)};
  const Progress& peer = found->second;
  if (!is_heard(peer, now)) {
    return {ErrorCode::kPrecondition, fmt::format("learner {} is not heard", node)};
  }
  if (peer.state != ProgressState::kReplicate || !lacks_little(peer, now)) {
    return {ErrorCode::kPrecondition,
            fmt::format("learner {} lacks entries: it has {} of {}", node, peer.match, log_.last().index)};
  }
  return {};
}

// Membership::since for nodes that join now: the index of the membership before theirs. It is committed, as is an entry
// of our own term.
Index Core::joining_since() const { return std::max(membership_index(), Index(1)); }

EntryId Core::append_config(Membership next, std::string_view context) {
  const EntryId entry = append_own(EntryType::kConfig, encode_config(next, context));
  push_config(entry.index, std::move(next));
  trace("membership {} at {}", to_string(membership()), entry);
  sync_progress();
  return entry;
}

void Core::push_config(Index index, Membership membership) {
  FLUX_CHECK(index > membership_index());
  configs_.emplace_back(index, std::move(membership));
}

// Removes the memberships whose entries are truncated, newest first.
void Core::truncate_configs(Index from) {
  while (membership_index() >= from) {
    FLUX_CHECK(configs_.size() > 1);
    FLUX_PROBE("a membership is undone");
    configs_.pop_back();
    trace("membership back to {} at {}", to_string(membership()), membership_index());
  }
}

// Keeps one Progress for every other member. Leaders only.
void Core::sync_progress() {
  const NodeSet members = membership().members();
  std::erase_if(progress_, [&](const auto& item) { return !members.contains(item.first); });
  for (const NodeId node : members) {
    if (node == id() || progress_.contains(node)) continue;
    Progress peer;
    peer.next = log_.last().index + 1;
    peer.heard = now_;
    peer.since = membership().since_of(node);
    peer.round_trip = distances_.to(node);
    progress_.emplace(node, std::move(peer));
  }
  for (auto& [node, peer] : progress_) {
    peer.is_gathered = options_.learner_gather > Micros(0) && !membership().waits_for(node);
  }
  if (transfer_ && !membership().voters.contains(transfer_->target)) {
    transfer_end({ErrorCode::kPrecondition, "the target is no longer a voter"});
  }
  flush_needed_ = true;
}

// The newest membership is committed, under a leader that has committed in its own term. The leader takes the next step
// of the change, even if another leader began it.
void Core::on_config_committed() {
  if (membership().is_changing()) {
    append_config(membership().left_joint(), {});
  } else if (!membership().is_voter(id())) {
    step_down_removed();
  } else {
    promote_ready_learners();
  }
}

// We have removed ourselves, and the change is committed. We tell the others so, and ask the voter with the most
// entries to take over at once.
void Core::step_down_removed() {
  trace("the change that removes us is committed -> step down");
  for (auto& [node, peer] : progress_) send_heartbeat(node, peer, false);
  if (const NodeId successor = best_successor(); successor != kNobody) {
    lease_dropped_ = true;
    send(successor, TimeoutNow{});
  }
  become_follower(term_, kNobody);
}

void Core::promote_ready_learners() {
  if (membership().promote_when_ready.empty() || !config_change_allowed().ok()) return;
  ConfigChange change;
  for (const NodeId node : membership().promote_when_ready) {
    if (ready_to_promote(node, now_).ok()) change.steps.push_back({.kind = ConfigStepKind::kPromote, .node = node});
  }
  if (change.steps.empty()) return;
  const Result<Membership> next = apply_change(membership(), change, joining_since());
  FLUX_CHECK(next.ok(), "{}", next.status().to_string());
  FLUX_PROBE("a learner has caught up");
  trace("learners have caught up -> promote");
  append_config(*next, {});
}

}  // namespace flux::raft
