#include "node/control/standby_changes.h"

#include <fmt/core.h>

#include <algorithm>

#include "api/errors.h"
#include "base/probe.h"

namespace flux::node {
namespace {

using StepKind = raft::ConfigStepKind;

raft::NodeSet caught_up(const raft::Core& leader, MonoTime now) {
  raft::NodeSet nodes{leader.id()};
  for (const raft::PeerStatus& peer : leader.peers(now)) {
    if (peer.has_caught_up()) nodes.insert(peer.id);
  }
  return nodes;
}

// A standby that no longer belongs to the group counts until those that replace it do, so that the group never has
// fewer. One that a failover has left as a voter is not awaited: the plan that relieves it may wait for this removal.
bool awaits_standby(const raft::Membership& membership, const raft::CommitRule& rule, const std::set<NodeId>& standbys,
                    const ClusterState& cluster_state) {
  return std::ranges::any_of(standbys, [&](NodeId node) {
    return !rule.standbys.contains(node) && !membership.is_voter(node) && !cluster_state.silent.contains(node);
  });
}

// A standby that no commit waits for takes all data, also into its reserve. It may then be unable to free its log, and
// the deletions that would help it could not commit without it.
std::set<NodeId> with_space(std::set<NodeId> standbys, const raft::CommitRule& present, const Admission& admission,
                            MonoTime now) {
  const auto must_wait = [&](NodeId node) {
    return !(present.binds() && present.standbys.contains(node)) && admission.is_peer_short(node, now);
  };
  if (std::erase_if(standbys, must_wait) > 0) FLUX_PROBE("commits do not begin to wait for a standby with a full disk");
  return standbys;
}

// A standby counts from when it has caught up. Silence does not end that, or the mode would degrade by itself.
std::optional<raft::CommitRule> next_rule(const raft::Core& leader, GroupId group, const ClusterState& cluster_state,
                                          const Admission& admission, MonoTime now) {
  const api::Topology& topology = *cluster_state.topology;
  const raft::CommitRule& present = leader.membership().rule;
  const std::set<NodeId> standbys = topology.standbys_of(group);
  Result<raft::CommitRule> answering =
      rule_for_answering(leader, topology.mode, topology.fence_after_ms,
                         topology.binds() ? with_space(standbys, present, admission, now) : standbys, now);
  if (!answering.ok()) return std::nullopt;
  raft::CommitRule next = std::move(answering).value();
  next.revision = topology.mode_revision;
  // A silent standby must not block a stricter mode before that has begun.
  const bool keeps_silent = !next.binds() || (next.mode == present.mode && present.binds());
  const bool keeps_former = awaits_standby(leader.membership(), next, standbys, cluster_state);
  for (const NodeId node : present.standbys) {
    const bool is_former = !standbys.contains(node);
    if (keeps_silent && (!is_former || (keeps_former && topology.role_of(node) == api::NodeRole::kStandby))) {
      next.standbys.insert(node);
    }
  }
  return next == present ? std::nullopt : std::optional(std::move(next));
}

// Every node is a member of group 0 anyway.
std::vector<raft::ConfigStep> learner_steps(const raft::Membership& membership, GroupId group,
                                            const ClusterState& cluster_state) {
  std::vector<raft::ConfigStep> steps;
  if (group == kControlGroup) return steps;
  const api::Topology& topology = *cluster_state.topology;
  std::set<NodeId> copies = topology.copies_of(group);
  // A switchover may have chosen a learner that was about to leave, and waits for it.
  for (const ctrl::Action& action : cluster_state.actions) {
    const auto* over = std::get_if<ctrl::SwitchOver>(&action);
    if (over == nullptr || over->exchange.group != group) continue;
    for (const NodeId node : over->exchange.voters) {
      if (copies.insert(node).second && !membership.is_voter(node))
        FLUX_PROBE("a switchover keeps a learner that was to leave");
    }
  }
  for (const NodeId node : copies) {
    if (!membership.contains(node)) steps.push_back({.kind = StepKind::kAddLearner, .node = node});
  }
  for (const NodeId node : membership.learners) {
    if (topology.votes(node) || copies.contains(node) || membership.rule.standbys.contains(node)) continue;
    steps.push_back({.kind = StepKind::kRemove, .node = node});
  }
  return steps;
}

// The old voters are the standbys from the same entry on, so the mode holds all the time.
raft::ConfigChange switch_to(const std::set<NodeId>& voters, const raft::Membership& membership,
                             const raft::NodeSet& ready) {
  raft::ConfigChange change{.steps = {}, .context = {}, .rule = membership.rule};
  for (const NodeId node : voters) {
    if (!membership.is_voter(node)) change.steps.push_back({.kind = StepKind::kPromote, .node = node});
    change.rule->standbys.erase(node);
  }
  for (const NodeId node : membership.voters) {
    if (voters.contains(node)) continue;
    change.steps.push_back({.kind = StepKind::kAddLearner, .node = node});
    if (ready.contains(node)) change.rule->standbys.insert(node);
  }
  return change;
}

// A node that has just frozen still counts as caught up, and the exchange cannot be taken back. So group 0 is ready
// last, and only when the next voters have acknowledged the reports of all other groups.
bool has_fresh_answers(const ctrl::SwitchOver& action, const raft::Core& leader, const ClusterState& cluster_state,
                       MonoTime now) {
  const ctrl::Plan& plan = cluster_state.plans.at(action.plan);
  const auto is_late = [&](const raft::PeerStatus& peer) {
    return action.exchange.voters.contains(peer.id) && peer.match < cluster_state.at;
  };
  return plan.count(ctrl::StepPhase::kReady) + 1 >= plan.steps.size() &&
         std::ranges::none_of(leader.peers(now), is_late);
}

// Returns whether the exchange would leave the mode without a standby. That takes a promotion of the group's voters
// together with its standbys, which may follow a switchover that got stuck.
bool add_switchover(const ctrl::SwitchOver& action, const raft::Core& leader, const ClusterState& cluster_state,
                    const Admission& admission, MonoTime now, StandbyWork& work) {
  const std::set<NodeId>& voters = action.exchange.voters;
  const raft::Membership& membership = leader.membership();
  const raft::NodeSet ready = caught_up(leader, now);
  const auto behind = std::ranges::find_if_not(voters, [&](NodeId node) { return ready.contains(node); });
  const auto full = std::ranges::find_if(
      voters, [&](NodeId node) { return !membership.is_voter(node) && admission.is_peer_short(node, now); });
  const ctrl::Step& known = cluster_state.plans.at(action.plan).steps.at(action.step);
  ctrl::ReportProgress report{.plan = action.plan, .step = action.step, .phase = known.phase};
  const raft::ConfigChange exchange = switch_to(voters, membership, ready);
  const bool lacks_standby = action.is_due && exchange.rule->binds() && exchange.rule->standbys.empty();
  if (action.is_due && std::ranges::equal(membership.voters, voters)) {
    if (action.exchange.group == kControlGroup) report.phase = ctrl::StepPhase::kDone;
  } else if (behind != voters.end()) {
    report.reason = fmt::format("node {} has not caught up; see 'fluxctl replication status'", *behind);
    if (!action.is_due) report.phase = ctrl::StepPhase::kCopying;
  } else if (full != voters.end() && !action.is_due) {
    report.reason = fmt::format("node {} lacks disk space, so it would refuse writes", *full);
    report.phase = ctrl::StepPhase::kCopying;
  } else if (lacks_standby) {
    FLUX_PROBE("a switchover would take the last standby");
    report.reason = "the mode needs another standby; start one, or run 'fluxctl replication mode async --force'";
  } else if (action.is_due) {
    work.change = exchange;
  } else if (action.exchange.group != kControlGroup || has_fresh_answers(action, leader, cluster_state, now)) {
    report.phase = ctrl::StepPhase::kReady;
  }
  if (report.phase != known.phase || report.reason != known.reason) work.report = std::move(report);
  return lacks_standby;
}

}  // namespace

Result<raft::CommitRule> rule_for_answering(const raft::Core& leader, ReplicationMode mode, uint64_t fence_after_ms,
                                            const std::set<NodeId>& standbys, MonoTime now) {
  const raft::Membership& membership = leader.membership();
  raft::CommitRule rule{
      .mode = mode, .standbys = {}, .fence_after = Millis(fence_after_ms), .revision = membership.rule.revision};
  for (const NodeId node : caught_up(leader, now)) {
    const bool learns = membership.is_learner(node) || membership.learners_next.contains(node);
    if (standbys.contains(node) && learns && !membership.promote_when_ready.contains(node)) rule.standbys.insert(node);
  }
  if (!rule.binds() || !rule.standbys.empty()) return rule;
  return api::no_replicas("this mode needs one; start it, or force the mode async without a fence");
}

std::optional<raft::ConfigChange> forced_change(const raft::Core& leader, GroupId group, const api::Topology& topology,
                                                MonoTime now) {
  const raft::Membership& membership = leader.membership();
  if (membership.rule.revision >= topology.forced_revision || !membership.is_bound()) return std::nullopt;
  Result<raft::CommitRule> rule =
      rule_for_answering(leader, topology.mode, topology.fence_after_ms, topology.standbys_of(group), now);
  if (!rule.ok()) return std::nullopt;
  rule->revision = topology.mode_revision;
  return raft::ConfigChange{.steps = {}, .context = {}, .rule = std::move(rule).value(), .is_forced = true};
}

std::optional<raft::ConfigChange> exchange_with_standby(const raft::Core& leader, NodeId node,
                                                        const std::set<NodeId>& standbys, MonoTime now) {
  const raft::Membership& membership = leader.membership();
  const raft::NodeSet ready = caught_up(leader, now);
  std::set<NodeId> voters(membership.voters.begin(), membership.voters.end());
  const auto standby =
      std::ranges::find_if(voters, [&](NodeId id) { return standbys.contains(id) && ready.contains(id); });
  if (standby == voters.end() || !ready.contains(node)) return std::nullopt;
  voters.erase(standby);
  voters.insert(node);
  return switch_to(voters, membership, ready);
}

StandbyWork next_standby_work(const raft::Core& leader, GroupId group, const ClusterState& cluster_state,
                              const Admission& admission, MonoTime now) {
  const api::Topology& topology = *cluster_state.topology;
  const raft::Membership& membership = leader.membership();
  StandbyWork work;
  if (!topology.is_in_use() && membership.rule == raft::CommitRule()) return work;
  bool lacks_standby = false;
  for (const ctrl::Action& action : cluster_state.actions) {
    const auto* over = std::get_if<ctrl::SwitchOver>(&action);
    if (over == nullptr || over->exchange.group != group) continue;
    lacks_standby = add_switchover(*over, leader, cluster_state, admission, now, work);
  }
  const auto switches = [&](const ctrl::Step& step) {
    return std::holds_alternative<ctrl::SwitchVoters>(step.task) && step.touches(group) &&
           step.phase == ctrl::StepPhase::kSettling;
  };
  work.is_switching = cluster_state.open_step(switches).step != nullptr;
  if ((work.is_switching && !lacks_standby) || topology.mode_revision < membership.rule.revision) return work;
  if (std::optional<raft::CommitRule> rule = next_rule(leader, group, cluster_state, admission, now)) {
    work.change = {.steps = {}, .context = {}, .rule = std::move(rule)};
  } else if (std::vector<raft::ConfigStep> steps = learner_steps(membership, group, cluster_state); !steps.empty()) {
    work.change = {.steps = std::move(steps), .context = {}};
  }
  return work;
}

bool streaming_standbys_have(const raft::Core& leader, Index index, MonoTime now) {
  return std::ranges::none_of(leader.peers(now), [&](const raft::PeerStatus& peer) {
    return leader.membership().rule.standbys.contains(peer.id) && peer.has_caught_up() && peer.match < index;
  });
}

NodeId standby_behind(const raft::Core& leader, GroupId group, const ClusterState& cluster_state, Index index,
                      MonoTime now) {
  const std::vector<raft::PeerStatus> peers = leader.peers(now);
  for (const NodeId node : cluster_state.topology->standbys_of(group)) {
    if (node == leader.id() || cluster_state.lost.contains(node)) continue;
    const auto peer = std::ranges::find(peers, node, &raft::PeerStatus::id);
    if (peer == peers.end() || peer->match < index) return node;
  }
  return kNobody;
}

}  // namespace flux::node
