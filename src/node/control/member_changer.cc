#include "node/control/member_changer.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "base/probe.h"
#include "ctrl/standbys.h"
#include "node/control/standby_changes.h"

namespace flux::node {
namespace {

// How often the progress of a new member is reported to the controller.
constexpr Micros kReportEvery = Millis(500);
// Writes wait during a transfer of leadership, also the deletions that a successor with a full disk needs.
constexpr Micros kLeavePause = Millis(5'000);
// A new member may need a second snapshot, if the log had to be shortened just then. If it needs more, it is too slow.
constexpr uint64_t kSnapshotsAgainMax = 1;

std::string_view name_of(raft::ConfigStepKind kind) {
  switch (kind) {
    case raft::ConfigStepKind::kAddVoter:
      return "adds";
    case raft::ConfigStepKind::kAddLearner:
      return "adds as a learner";
    case raft::ConfigStepKind::kRemove:
      return "removes";
    case raft::ConfigStepKind::kPromote:
      return "promotes";
  }
  return "changes";
}

}  // namespace

bool can_do_without(const Replica& leader, NodeId gone, MonoTime now, NodeId joins, Index must_have,
                    MonoTime heard_since) {
  raft::NodeSet left = leader.core().membership().voters;
  if (joins != kNobody) left.insert(joins);
  const std::vector<raft::PeerStatus> peers = leader.core().peers(now);
  size_t voters = 0;
  size_t heard = 0;
  for (const NodeId voter : left) {
    if (voter == gone) continue;
    ++voters;
    const bool active =
        voter == leader.core().id() || std::any_of(peers.begin(), peers.end(), [&](const auto& peer) {
          return peer.id == voter && peer.recently_active && peer.match >= must_have && peer.heard >= heard_since;
        });
    heard += active ? 1 : 0;
  }
  return voters > 0 && heard >= voters / 2 + 1;
}

void MemberChanger::reconcile(const ctrl::Group& known) {
  report_members(known);
  change_members();
  report_reason();
}

void MemberChanger::follow_force() {
  std::optional<raft::ConfigChange> change =
      forced_change(replica_.core(), replica_.id(), *host_.cluster_state()->topology, host_.loop().now());
  if (!change) return;
  log::warn("group {}: the mode is forced -> no longer waiting for silent standbys", replica_.id());
  replica_.writes().change_config(*std::move(change), [](const Status&) {});
}

bool MemberChanger::follow_topology() {
  StandbyWork work = next_standby_work(replica_.core(), replica_.id(), *host_.cluster_state(), replica_.admission(),
                                       host_.loop().now());
  if (work.report) actions_.report(*std::move(work.report));
  if (!work.change) return work.is_switching;
  if (actions_.has_caught_up()) propose_change(*std::move(work.change));
  return true;
}

void MemberChanger::stop() {
  sent_.clear();
  current_ = {};
  trouble_ = {};
}

void MemberChanger::report_members(const ctrl::Group& known) {
  const raft::Core& core = replica_.core();
  const raft::Membership& membership = core.membership();
  if (membership.joint() || core.membership_index() > core.commit_index()) return;
  ctrl::ReportGroup report{.group = replica_.id(), .entry = core.membership_index(), .voters = {}, .learners = {}};
  report.voters.insert(membership.voters.begin(), membership.voters.end());
  report.learners.insert(membership.learners.begin(), membership.learners.end());
  if (report.voters == known.voters && report.learners == known.learners) return;
  actions_.report(report);
}

bool MemberChanger::is_changing() const {
  const raft::Core& core = replica_.core();
  return changing_ || core.membership().joint() || core.membership_index() > core.commit_index();
}

void MemberChanger::change_members() {
  const raft::Core& core = replica_.core();
  if (is_changing()) {
    return blocked(
        fmt::format("group {} has not committed its last change of members. Most of its nodes must run, be "
                    "connected and have space on their disks.",
                    replica_.id()));
  }
  if (follow_topology()) return;
  using Kind = raft::ConfigStepKind;
  // A leader with an old cluster state may have added a node that was removed before. A removed node never returns, so
  // the group can remove it, too.
  for (const NodeId member : core.membership().members()) {
    const ctrl::Node* node = host_.cluster_state()->config->node(member);
    if (node == nullptr || node->state != ctrl::NodeState::kRemoved || member == core.id()) continue;
    if (core.membership().rule.standbys.contains(member)) continue;
    if (core.membership().is_voter(member) && !can_do_without(replica_, member, host_.loop().now())) continue;
    FLUX_PROBE("a group has a member that was removed from the cluster");
    return propose({{.kind = Kind::kRemove, .node = member}});
  }
  // A new leader's cluster state may be old. A step that is long done would take a copy that the group has got since.
  for (const ctrl::Action& action : host_.cluster_state()->actions) {
    if (const auto* undo = std::get_if<ctrl::UndoMembers>(&action); undo && undo->change.group == replica_.id()) {
      if (!actions_.has_caught_up()) return;
      begin({.plan = undo->plan, .step = undo->step, .change = undo->change});
      return undo_change(*undo);
    }
    const auto* wanted = std::get_if<ctrl::ChangeMembers>(&action);
    if (wanted == nullptr || wanted->change.group != replica_.id()) continue;
    if (!actions_.has_caught_up()) return;
    begin(*wanted);
    return change_replica(*wanted);
  }
  if (trouble_.told()) goes_on();  // there is nothing to do any more
}

// Replaces a voter in one joint change, after the new one has caught up as a learner. So a group of three never needs
// three of four votes, and survives the same losses at any time.
void MemberChanger::change_replica(const ctrl::ChangeMembers& wanted) {
  using Kind = raft::ConfigStepKind;
  const raft::Core& core = replica_.core();
  const raft::Membership& membership = core.membership();
  const MonoTime now = host_.loop().now();
  const NodeId add = wanted.change.add;
  const NodeId remove = wanted.change.remove;
  if (membership.rule.standbys.contains(add)) {
    // After a failover, the standby with the longest log is the voter, and the mode waits for the promoted node.
    const std::set<NodeId> standbys = host_.cluster_state()->topology->standbys_of(replica_.id());
    if (auto change = exchange_with_standby(core, add, standbys, now)) return propose_change(*std::move(change));
  }
  if (membership.rule.standbys.contains(add) || membership.rule.standbys.contains(remove)) {
    return blocked(
        fmt::format("group {} needs its standby until another one has caught up; see 'fluxctl replication status'.",
                    replica_.id()));
  }
  const ClusterState& cluster_state = *host_.cluster_state();
  const bool demotes = ctrl::stays_as_learner(*cluster_state.config, *cluster_state.topology, remove);
  const Kind leaves = demotes ? Kind::kAddLearner : Kind::kRemove;
  const bool joins = add != kNobody && !membership.is_voter(add);
  const bool swaps = joins && remove != kNobody && membership.is_voter(remove);
  if (joins && membership.contains(add)) report_progress(wanted);
  if (joins && membership.promote_when_ready.contains(add)) return watch_learner(add);
  if (joins && !(swaps && membership.contains(add))) {
    sent_.erase(add);
    actions_.report(progress_of(wanted));
    // A step that is cancelled while it is pending is not undone, so the new member would stay.
    if (cluster_state.plans.at(wanted.plan).steps.at(wanted.step).phase == ctrl::StepPhase::kPending) return;
    return propose({{.kind = swaps ? Kind::kAddLearner : Kind::kAddVoter, .node = add}});
  }
  const bool has_left = demotes ? !membership.is_voter(remove) : !membership.contains(remove);
  if (has_left) return goes_on();  // done; report_members() reports it
  if (swaps && !core.ready_to_promote(add, now).ok()) return watch_learner(add);
  // The next leader removes this node. But if this node is the only voter, it removes itself in the same change that
  // adds the new one.
  if (remove == core.id() && membership.voters.size() > 1) return leave_to_next_leader();
  // A voter that has just died still counts as active, and the smaller group could not even undo the change.
  if (membership.is_voter(remove) && !can_do_without(replica_, remove, now, swaps ? add : kNobody, {}, begun_at_)) {
    return blocked(
        fmt::format("node {} cannot leave group {}: the group would lose its quorum, because other nodes of it "
                    "do not answer. Start or connect them.",
                    remove, replica_.id()));
  }
  actions_.report(progress_of(wanted));
  if (swaps) return propose({{.kind = Kind::kPromote, .node = add}, {.kind = leaves, .node = remove}});
  propose({{.kind = leaves, .node = remove}});
}

void MemberChanger::leave_to_next_leader() {
  if (host_.loop().now() < leave_not_before_) return;
  changing_ = true;
  replica_.leadership().transfer(kNobody, lifetime_.guard([this](const Status& status) {
    changing_ = false;
    if (status.ok()) return;
    if (status.code() == ErrorCode::kTimeout) leave_not_before_ = host_.loop().now() + kLeavePause;
    const NodeId self = replica_.core().id();
    const std::string what = fmt::format("node {} leads group {} and cannot hand it over", self, replica_.id());
    blocked(cause_of(what, status, replica_.id()));
  }));
}

void MemberChanger::watch_learner(NodeId node) {
  const raft::Core& core = replica_.core();
  const std::vector<raft::PeerStatus> peers = core.peers(host_.loop().now());
  const auto peer = std::find_if(peers.begin(), peers.end(), [&](const auto& each) { return each.id == node; });
  if (peer == peers.end() || !peer->recently_active) {
    return blocked(fmt::format("node {} does not answer the leader of group {}. Check that it runs and is connected.",
                               node, replica_.id()));
  }
  const auto sent = sent_.find(node);
  if (peer->state == raft::ProgressState::kReplicate) {
    // While clients write, a learner can receive entries all the time and still never have all of them.
    const uint64_t missing = core.last_index() - peer->match;
    const bool comes_closer = missing < missing_;
    missing_ = std::min(missing, missing_);
    if (comes_closer) return goes_on();
    return blocked(fmt::format(
        "node {} does not catch up with group {}: it lacks as much of the log as before. Check its disk and "
        "its network. If they are fine, clients write faster than it can.",
        node, replica_.id()));
  }
  const bool has_failed = sent != sent_.end() && !sent->second.failure.ok();
  if (!has_failed && sent != sent_.end() && sent->second.begun_again > kSnapshotsAgainMax) {
    return blocked(
        fmt::format("node {} does not catch up with group {}: when it has a snapshot, the log after that is gone "
                    "already. Check its "
                    "disk and its network. If they are fine, clients write faster than it can.",
                    node, replica_.id()));
  }
  if (!has_failed) return goes_on();
  const Status& why = sent->second.failure;
  blocked(fmt::format("node {} does not get the snapshot of group {}: {}. {}", node, replica_.id(), why.message(),
                      why.code() == ErrorCode::kNoSpace ? "Free space on the disks of both nodes."
                                                        : "If this lasts, look at the log of both nodes."));
}

void MemberChanger::snapshot_sent(NodeId to, uint64_t bytes, uint64_t bytes_total) {
  Sent& sent = sent_[to];
  // A receiver that has all of a snapshot asks for its last byte once more.
  const bool was_complete = sent.bytes_total > 0 && sent.bytes == sent.bytes_total;
  if (was_complete && bytes + 1 < sent.bytes) ++sent.begun_again;
  sent.bytes = bytes;
  sent.bytes_total = bytes_total;
  if (bytes > sent.failed_at) sent.failure = {};
}

void MemberChanger::snapshot_failed(NodeId to, const Status& why) {
  Sent& sent = sent_[to];
  sent.failure = why;
  sent.failed_at = std::max(sent.failed_at, sent.bytes);
}

// --- Trouble and progress ---

void MemberChanger::begin(const ctrl::ChangeMembers& wanted) {
  if (wanted == current_) return;
  current_ = wanted;
  begun_at_ = host_.loop().now();
  trouble_ = {};
  missing_ = UINT64_MAX;
}

void MemberChanger::blocked(std::string cause) {
  trouble_.blocked(host_.loop().now(), fmt::format("group {}: the change of its members", replica_.id()),
                   std::move(cause));
}

void MemberChanger::goes_on() { trouble_.goes_on(fmt::format("group {}: the change of its members", replica_.id())); }

// As ShardMover::report_reason(): a report may be lost, or arrive late.
void MemberChanger::report_reason() {
  const ctrl::Step* known = step_of(current_);
  if (known == nullptr || known->final() || trouble_.reason(known->reason) == known->reason) return;
  ctrl::ReportProgress report = progress_of(current_);
  if (known->phase == ctrl::StepPhase::kUndoing) report.phase = known->phase;
  actions_.report(report);
}

const ctrl::Step* MemberChanger::step_of(const ctrl::ChangeMembers& wanted) const {
  const auto plan = host_.cluster_state()->plans.find(wanted.plan);
  const bool known = plan != host_.cluster_state()->plans.end() && wanted.step < plan->second.steps.size();
  return known ? &plan->second.steps[wanted.step] : nullptr;
}

// Returns the progress of a step: as last reported, or as much of a snapshot as this leader has sent. Entries of the
// log after the snapshot are not counted, because they are few.
ctrl::ReportProgress MemberChanger::progress_of(const ctrl::ChangeMembers& wanted) const {
  ctrl::ReportProgress report{.plan = wanted.plan, .step = wanted.step, .phase = ctrl::StepPhase::kCopying};
  if (const ctrl::Step* known = step_of(wanted); known != nullptr) {
    report.bytes_done = known->bytes_done;
    report.bytes_total = known->bytes_total;
    report.reason = trouble_.reason(known->reason);
  }
  if (const auto sent = sent_.find(wanted.change.add); sent != sent_.end()) {
    report.bytes_done = sent->second.bytes;
    report.bytes_total = sent->second.bytes_total;
  }
  return report;
}

void MemberChanger::report_progress(const ctrl::ChangeMembers& wanted) {
  const ctrl::ReportProgress report = progress_of(wanted);
  const ctrl::Step* known = step_of(wanted);
  if (known == nullptr || report.bytes_done == known->bytes_done) return;
  const MonoTime now = host_.loop().now();
  if (report.bytes_done < report.bytes_total && now < report_not_before_) return;
  if (actions_.report(report)) report_not_before_ = now + kReportEvery;
}

void MemberChanger::undo_change(const ctrl::UndoMembers& action) {
  const NodeId added = action.change.add;
  const NodeId removed = action.change.remove;
  const raft::Membership& membership = replica_.core().membership();
  // The replacement is complete and cannot be undone. report_members() reports it.
  if (removed != kNobody && !membership.is_voter(removed) && membership.is_voter(added)) return;
  if (added != kNobody && membership.contains(added)) {
    return propose({{.kind = raft::ConfigStepKind::kRemove, .node = added}});
  }
  actions_.report(ctrl::ReportProgress{.plan = action.plan, .step = action.step, .phase = ctrl::StepPhase::kUndone});
}

void MemberChanger::propose(std::vector<raft::ConfigStep> steps) {
  propose_change({.steps = std::move(steps), .context = {}});
}

void MemberChanger::propose_change(raft::ConfigChange change) {
  changing_ = true;
  for (const raft::ConfigStep& step : change.steps) {
    log::info("group {}: {} node {}", replica_.id(), name_of(step.kind), step.node);
  }
  replica_.writes().change_config(std::move(change), lifetime_.guard([this](const Status& status) {
    changing_ = false;
    if (status.ok()) return goes_on();
    log::info("group {}: a change of members was refused: {}", replica_.id(), status.to_string());
    blocked(cause_of(fmt::format("group {} cannot change its members", replica_.id()), status, replica_.id()));
  }));
}

}  // namespace flux::node
