// The switchover: a plan that exchanges the voters and the standbys of every group.
#include <algorithm>

#include "ctrl/standbys.h"
#include "ctrl/transition.h"

namespace flux::ctrl {
namespace {

bool has_begun_to_switch(const Plan& plan) { return plan.count(StepPhase::kSettling) > 0; }

Status check_promoted(const State& state, const std::set<NodeId>& nodes) {
  if (nodes.empty()) return refuse(ErrorCode::kInvalidArgument, "name at least one standby");
  const auto is_misplaced = [&](const auto& each) {
    return !std::ranges::all_of(each.second.voters, [&](NodeId id) { return state.topology.votes(id); });
  };
  // Then the roles do not tell who votes, and the command is the way to make them agree.
  const bool is_mixed = state.switchover() != nullptr || std::ranges::any_of(state.config().groups, is_misplaced);
  for (const NodeId id : nodes) {
    const Node* const node = state.config().node(id);
    if (!node || node->state == NodeState::kRemoved) return refuse(ErrorCode::kNotFound, "there is no node {}", id);
    const std::string& name = node->record.name;
    if (node->state != NodeState::kActive || !node->announced || state.silent.contains(id)) {
      return refuse(ErrorCode::kPrecondition,
                    "'{}' is not active, or does not answer; start it, or promote another standby", name);
    }
    if (state.topology.votes(id) && !is_mixed) {
      return refuse(ErrorCode::kPrecondition, "'{}' is a voter already; only standbys and readers are promoted", name);
    }
  }
  return {};
}

Result<std::vector<Task>> switches_to(const Config& config, const std::set<NodeId>& nodes) {
  std::vector<Task> tasks;
  for (const auto& [id, each] : config.groups) {
    const Group& group = each;
    if (!group.alive()) continue;
    std::set<NodeId> voters;
    for (const NodeId node : nodes) {
      if (group.has(node) && voters.size() < kReplicasMax) voters.insert(node);
    }
    if (voters.empty()) {
      return refuse(
          ErrorCode::kPrecondition,
          "none of these nodes has a copy of group {}; name more standbys, or wait until 'fluxctl replication "
          "status' shows one",
          id);
    }
    tasks.emplace_back(SwitchVoters{.group = id, .voters = std::move(voters)});
  }
  const auto count = static_cast<ptrdiff_t>(std::min(nodes.size(), kControlVotersMax));
  tasks.emplace_back(SwitchVoters{.group = kControlGroup, .voters = {nodes.begin(), std::next(nodes.begin(), count)}});
  return tasks;
}

}  // namespace

Status Transition::check_no_switchover() const {
  const Plan* const plan = state_.switchover();
  if (plan == nullptr) return {};
  return refuse(ErrorCode::kPrecondition, "a switchover (plan {}) is under way: cancel it or let it end", plan->id);
}

Status on(Transition& transition, const Promote& command) {
  State& state = transition.state();
  const Plan* const earlier = state.switchover();
  if (earlier != nullptr && !has_begun_to_switch(*earlier)) return transition.check_no_switchover();
  FLUX_RETURN_IF_ERROR(check_promoted(state, command.nodes));
  FLUX_RETURN_IF_ERROR(transition.check_room_for_plan());
  FLUX_RETURN_IF_ERROR(transition.check_unplanned(
      "the groups", [](const Step& step) { return !std::holds_alternative<SwitchVoters>(step.task); }));
  FLUX_TRY(const std::vector<Task> tasks, switches_to(state.config(), command.nodes));
  if (earlier != nullptr) {
    Plan& replaced = state.plans[earlier->id];
    replaced.state = PlanState::kCancelled;
    for (Step& step : replaced.steps) {
      if (!step.final()) step.enter(StepPhase::kUndone);
    }
  }
  transition.begin(PlanKind::kPromote, tasks);
  return {};
}

void Transition::switch_if_ready(Plan& plan) {
  if (plan.state != PlanState::kRunning || plan.count(StepPhase::kReady) != plan.steps.size()) return;
  api::Topology& next = draft_topology();
  std::set<NodeId> promoted;
  for (Step& step : plan.steps) {
    const auto& exchange = std::get<SwitchVoters>(step.task);
    promoted.insert(exchange.voters.begin(), exchange.voters.end());
    step.enter(StepPhase::kSettling);
    const Group* const group = config().group(exchange.group);
    if (group == nullptr) continue;
    next.copies[group->id].insert(group->voters.begin(), group->voters.end());  // they have the data
    if (group->voters == exchange.voters) step.finish();
  }
  for (const auto& [id, node] : config().nodes) {
    if (node.state == NodeState::kRemoved) continue;
    if (promoted.contains(id) || next.votes(id)) {
      next.set_role(id, promoted.contains(id) ? api::NodeRole::kVoter : api::NodeRole::kStandby);
    }
  }
}

}  // namespace flux::ctrl
