// Commands about moves and plans.
#include <algorithm>

#include "ctrl/spread.h"
#include "ctrl/transition.h"

namespace flux::ctrl {
namespace {

// The step of an active plan; kNotFound or kPrecondition if there is none.
Result<Step*> find_step(Transition& transition, PlanId id, uint32_t at) {
  const auto found = transition.state().plans.find(id);
  if (found == transition.state().plans.end()) return refuse(ErrorCode::kNotFound, "there is no plan {}", id);
  Plan& plan = found->second;
  if (at >= plan.steps.size()) return refuse(ErrorCode::kNotFound, "plan {} has no step {}", id, at);
  if (!plan.active()) return refuse(ErrorCode::kPrecondition, "plan {} is {}", id, to_string(plan.state));
  return &plan.steps[at];
}

// Whether a report in this phase of the step changes only the reason: nothing else about the step can be reported.
bool takes_only_reason(StepPhase phase) { return phase == StepPhase::kSettling || phase == StepPhase::kUndoing; }

bool may_follow(const Step& step, StepPhase next) {
  const bool may_be_ready = !std::holds_alternative<ChangeReplica>(step.task);
  switch (next) {
    case StepPhase::kCopying:
    case StepPhase::kReady:
    case StepPhase::kFailed:
      return (next != StepPhase::kReady || may_be_ready) &&
             (step.phase == StepPhase::kPending || step.phase == StepPhase::kCopying ||
              step.phase == StepPhase::kReady);
    case StepPhase::kUndone:
      return step.phase == StepPhase::kUndoing;
    case StepPhase::kDone:
      return step.phase == StepPhase::kSettling && step.touches(kControlGroup);  // other groups send ReportGroup
    case StepPhase::kPending:
    case StepPhase::kSettling:
    case StepPhase::kUndoing:
      return false;
  }
  return false;
}

Status wrong_state(const Plan& plan) {
  return refuse(ErrorCode::kPrecondition, "plan {} is {}", plan.id, to_string(plan.state));
}

void resume(Plan& plan) {
  plan.state = PlanState::kRunning;
  for (Step& step : plan.steps) {
    if (step.phase == StepPhase::kFailed) step = {.task = step.task};
  }
}

void take_back_intent(Transition& transition, const Plan& plan) {
  for (const GroupId id : plan.groups) {
    const bool began = transition.state().progress_of(id).settled >= transition.config().group(id)->born;
    transition.draft().groups[id].state = began ? GroupState::kServing : GroupState::kCreating;
  }
  if (plan.node != kNobody) transition.draft().nodes[plan.node].state = NodeState::kActive;
  const auto has_vote = [&](const auto& each) { return each.second.voters.contains(plan.node); };
  if (plan.kind == PlanKind::kChangeRole && std::ranges::any_of(transition.config().groups, has_vote)) {
    transition.draft_topology().set_role(plan.node, api::NodeRole::kVoter);
  }
  for (const Step& step : plan.steps) {
    const auto* move = std::get_if<MoveShard>(&step.task);
    if (!move || step.phase != StepPhase::kUndone) continue;
    const auto pin = transition.state().pins.find(move->shard);
    if (pin != transition.state().pins.end() && pin->second == move->to) transition.state().pins.erase(pin);
  }
}

void cancel(Transition& transition, Plan& plan) {
  plan.state = PlanState::kCancelling;
  for (Step& step : plan.steps) step.enter(step.given_up());
  take_back_intent(transition, plan);
  if (transition.rules() >= kVersion4) take_back_member_change(transition, plan);
  transition.note = fmt::format("steps: {} undone, {} being undone; {} done and {} handed over cannot be undone",
                                plan.count(StepPhase::kUndone), plan.count(StepPhase::kUndoing),
                                plan.count(StepPhase::kDone), plan.count(StepPhase::kSettling));
  transition.advance(plan);
}

// Whether the plan goes on and chose its destinations itself, so that it may choose others.
bool may_choose_anew(const Plan& plan) {
  const bool goes_on = plan.state == PlanState::kRunning || plan.state == PlanState::kPaused;
  return goes_on && (plan.kind == PlanKind::kDrainNode || plan.kind == PlanKind::kReplicate);
}

}  // namespace

const Config& Transition::planned() {
  if (planned_) return *planned_;
  planned_ = config();
  for (const auto& [id, plan] : state_.plans) {
    for (const Step& step : plan.steps) {
      const auto* change = std::get_if<ChangeReplica>(&step.task);
      if (!change || change->add == kNobody || !State::is_open(plan, step)) continue;
      Group& group = planned_->groups[change->group];
      if (!group.voters.contains(change->add)) group.learners.insert(change->add);
    }
  }
  return *planned_;
}

NodeId Transition::other_destination(GroupId group) {
  const Group& there = planned().groups.at(group);
  std::set<NodeId> members = there.voters;
  members.insert(there.learners.begin(), there.learners.end());
  const std::vector<NodeId> chosen =
      choose_nodes(planned(), 1, members, state_.silent, topology(), future_voters(topology(), there));
  return chosen.empty() ? kNobody : chosen.front();
}

void Transition::undo(Plan& plan, size_t step) {
  Step& undone = plan.steps[step];
  undone.enter(StepPhase::kUndone);
  const auto* change = std::get_if<ChangeReplica>(&undone.task);
  if (!change || change->add == kNobody || !may_choose_anew(plan)) return;
  ChangeReplica again = *change;
  if (const NodeId other = other_destination(again.group); other != kNobody) again.add = other;
  planned_->groups[again.group].learners.insert(again.add);
  undone.reason = fmt::format("node {} was lost: step {} replaces this one", change->add, plan.steps.size() + 1);
  plan.steps.push_back({.task = again});
}

void Transition::leave_lost_destinations() {
  for (auto& [id, plan] : state_.plans) {
    const bool gives_up = plan.active() && plan.kind == PlanKind::kRebalance;
    if (!gives_up && !may_choose_anew(plan)) continue;
    for (size_t at = 0, known = plan.steps.size(); at < known; ++at) {
      Step& step = plan.steps[at];
      const auto* change = std::get_if<ChangeReplica>(&step.task);
      if (!change || !state_.lost.contains(change->add) || !State::is_open(plan, step)) continue;
      if (!gives_up && other_destination(change->group) == kNobody) continue;
      step.enter(step.given_up());
      if (step.phase == StepPhase::kUndone) undo(plan, at);
    }
    advance(plan);
  }
}

Status on(Transition& transition, const Move& command) {
  State& state = transition.state();
  const auto [keyspace, shard] = transition.config().place(command.shard);
  if (!shard) return refuse(ErrorCode::kNotFound, "there is no shard {}", command.shard);
  FLUX_RETURN_IF_ERROR(may_receive(state, transition.config(), command.to, keyspace->replication));
  FLUX_RETURN_IF_ERROR(transition.check_unplanned(fmt::format("shard {}", command.shard),
                                                  [&](const Step& step) { return step.moves(command.shard); }));
  const bool stays = shard->group == command.to;
  if (stays && command.pin == state.pins.contains(command.shard)) {
    return refuse(ErrorCode::kAlreadyExists, "group {} has shard {} already", command.to, command.shard);
  }
  FLUX_RETURN_IF_ERROR(transition.check_room_for_plan());
  state.pins.erase(command.shard);
  if (command.pin) state.pins[command.shard] = command.to;
  if (stays) return {};
  transition.begin(PlanKind::kMove, {MoveShard{.shard = command.shard, .from = shard->group, .to = command.to}});
  return {};
}

Status on(Transition& transition, const Rebalance& command) {
  FLUX_RETURN_IF_ERROR(transition.check_room_for_plan());
  std::vector<Task> tasks;
  if (command.shards) {
    for (const MoveShard& move : balancing_moves(transition.state())) tasks.emplace_back(move);
  }
  if (command.replicas) {
    for (const ChangeReplica& change : balancing_changes(transition.state(), SIZE_MAX, transition.rules())) {
      tasks.emplace_back(change);
    }
  }
  if (!tasks.empty()) transition.begin(PlanKind::kRebalance, tasks);
  return {};
}

Status on(Transition& transition, const SetBalance& command) {
  transition.state().balance = command.mode;
  return {};
}

Status on(Transition& transition, const SetGroups& command) {
  transition.state().groups_by_cores = command.by_cores;
  return {};
}

Status on(Transition& transition, const SetLimits& command) {
  PlanLimits limits = transition.state().limits;
  const std::pair<uint32_t, uint32_t PlanLimits::*> given[] = {
      {command.limits.moves_max, &PlanLimits::moves_max},
      {command.limits.moves_per_group_max, &PlanLimits::moves_per_group_max},
      {command.limits.changes_max, &PlanLimits::changes_max}};
  for (const auto& [number, limit] : given) {
    if (number > kPlanLimitMax)
      return refuse(ErrorCode::kInvalidArgument, "a limit must be from 1 to {}", kPlanLimitMax);
    if (number != 0) limits.*limit = number;
  }
  transition.state().limits = limits;
  return {};
}

Status on(Transition& transition, const ControlPlan& command) {
  const auto found = transition.state().plans.find(command.plan);
  if (found == transition.state().plans.end()) return refuse(ErrorCode::kNotFound, "there is no plan {}", command.plan);
  Plan& plan = found->second;
  const bool is_open = plan.state == PlanState::kRunning || plan.state == PlanState::kPaused;
  if (plan.kind == PlanKind::kPromote && plan.count(StepPhase::kSettling) > 0) {
    return refuse(ErrorCode::kPrecondition, "the roles are exchanged already; 'fluxctl promote' switches back");
  }
  switch (command.verb) {
    case PlanVerb::kPause:
      if (plan.state != PlanState::kRunning) return wrong_state(plan);
      plan.state = PlanState::kPaused;
      return {};
    case PlanVerb::kResume:
      if (plan.state != PlanState::kPaused && plan.state != PlanState::kFailed) return wrong_state(plan);
      resume(plan);
      if (plan.kind == PlanKind::kPromote) transition.switch_if_ready(plan);
      return {};
    case PlanVerb::kCancel:
      if (!is_open && plan.state != PlanState::kFailed) return wrong_state(plan);
      cancel(transition, plan);
      return {};
  }
  return refuse(ErrorCode::kInvalidArgument, "unknown verb");
}

Status on(Transition& transition, const ReportProgress& command) {
  FLUX_TRY(Step * step, find_step(transition, command.plan, command.step));
  if (command.reason.size() > kReasonBytesMax) return refuse(ErrorCode::kTooLarge, "the reason is too long");
  if (transition.rules() > kVersion0 && command.phase == step->phase && takes_only_reason(step->phase)) {
    step->reason = command.reason;
    return {};
  }
  if (!may_follow(*step, command.phase)) {
    return refuse(ErrorCode::kPrecondition, "step {} of plan {} is {}, and cannot become {}", command.step,
                  command.plan, to_string(step->phase), to_string(command.phase));
  }
  Plan& plan = transition.state().plans[command.plan];
  if (command.phase == StepPhase::kUndone) {
    transition.undo(plan, command.step);
    transition.advance(plan);
    return {};
  }
  step->phase = command.phase;
  step->bytes_done = command.bytes_done;
  step->bytes_total = command.bytes_total;
  step->keys_done = command.keys_done;
  step->reason = command.reason;
  if (plan.kind == PlanKind::kPromote) transition.switch_if_ready(plan);
  transition.advance(plan);
  return {};
}

Status on(Transition& transition, const HandOver& command) {
  FLUX_TRY(Step * step, find_step(transition, command.plan, command.step));
  const Plan& plan = transition.state().plans[command.plan];
  if (plan.state != PlanState::kRunning) return wrong_state(plan);
  const auto* move = std::get_if<MoveShard>(&step->task);
  if (!move || step->phase != StepPhase::kReady) {
    return refuse(ErrorCode::kPrecondition, "step {} of plan {} is not ready", command.step, command.plan);
  }
  const Config::Place place = transition.config().place(move->shard);
  FLUX_CHECK(place.shard && place.shard->group == move->from, "shard {}", move->shard);
  FLUX_RETURN_IF_ERROR(may_receive(transition.state(), transition.config(), move->to, place.keyspace->replication));
  FLUX_RETURN_IF_ERROR(transition.check_settled(move->from));
  FLUX_RETURN_IF_ERROR(transition.check_settled(move->to));
  step->enter(StepPhase::kSettling);
  step->handed_over = transition.next_num();
  transition.draft().keyspaces[place.keyspace->id].find(move->shard)->group = move->to;
  transition.changes(move->from);
  transition.changes(move->to);
  return {};
}

}  // namespace flux::ctrl
