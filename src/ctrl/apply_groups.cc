// Join, Leave, and the reports of groups.
#include <algorithm>

#include "ctrl/group_placer.h"
#include "ctrl/standbys.h"
#include "ctrl/transition.h"

namespace flux::ctrl {
namespace {

// Chooses the members of a new group. `placer` has counted the groups chosen before, so that replicas spread.
Result<std::set<NodeId>> choose_voters(const Config& config, const api::Topology& topology, const GroupPlacer& placer,
                                       const GroupSpec& spec) {
  if (spec.voters.empty()) {
    if (spec.replicas == 0 || spec.replicas > kReplicasMax) {
      return refuse(ErrorCode::kInvalidArgument, "group {}: the number of replicas must be from 1 to {}", spec.id,
                    kReplicasMax);
    }
    std::set<NodeId> chosen = placer.choose_voters(spec.replicas);
    if (chosen.size() < spec.replicas) {
      return refuse(ErrorCode::kPrecondition,
                    "group {} needs {} nodes, but only {} of the nodes that answer can take a replica", spec.id,
                    spec.replicas, chosen.size());
    }
    return chosen;
  }
  if (spec.voters.size() > kReplicasMax || (spec.replicas != 0 && spec.replicas != spec.voters.size())) {
    return refuse(ErrorCode::kInvalidArgument, "group {}: too many voters, or not as many as replicas", spec.id);
  }
  for (const NodeId id : spec.voters) {
    const Node* node = config.node(id);
    if (!node) return refuse(ErrorCode::kNotFound, "there is no node {}", id);
    if (node->state != NodeState::kActive) return refuse(ErrorCode::kPrecondition, "node {} is not active", id);
    if (!topology.votes(id)) {
      return refuse(ErrorCode::kPrecondition, "node {} is a {}, and does not vote", id,
                    to_string(topology.role_of(id)));
    }
  }
  return spec.voters;
}

// An id that no group has had: no disk holds a replica with it.
GroupId next_group(const Config& config) {
  return config.groups.empty() ? GroupId(1) : config.groups.rbegin()->first + 1;
}

bool is_settled(const State& state, const MoveShard& move, ConfigNum num) {
  return state.progress_of(move.from).settled >= num && state.progress_of(move.to).settled >= num;
}

bool has_happened(const Transition& transition, const Group& group, const Task& task) {
  if (const auto* exchange = std::get_if<SwitchVoters>(&task)) return group.voters == exchange->voters;
  const auto& change = std::get<ChangeReplica>(task);
  const bool has_left = stays_as_learner(transition.config(), transition.topology(), change.remove)
                            ? !group.voters.contains(change.remove)
                            : !group.has(change.remove);
  return (change.add == kNobody || group.voters.contains(change.add)) && has_left;
}

// Ends the open steps for which `ended` is true, and the plans that have no other step left.
template <typename Ended>
void end_steps(Transition& transition, StepPhase phase, Ended ended) {
  for (auto& [id, plan] : transition.state().plans) {
    if (!plan.active()) continue;
    bool any = false;
    for (size_t at = 0; at < plan.steps.size(); ++at) {
      if (!State::is_open(plan, plan.steps[at]) || !ended(plan.steps[at])) continue;
      phase == StepPhase::kUndone ? transition.undo(plan, at) : plan.steps[at].finish();
      any = true;
    }
    if (any) transition.advance(plan);
  }
}

Status check_members(const Config& config, const ReportGroup& report) {
  if (report.voters.empty() || report.voters.size() + report.learners.size() > 64) {
    return refuse(ErrorCode::kInvalidArgument, "group {}: invalid membership", report.group);
  }
  for (const auto* members : {&report.voters, &report.learners}) {
    for (const NodeId id : *members) {
      const Node* node = config.node(id);
      if (!node || node->state == NodeState::kRemoved) return refuse(ErrorCode::kNotFound, "there is no node {}", id);
      if (members == &report.learners && report.voters.contains(id)) {
        return refuse(ErrorCode::kInvalidArgument, "node {} is both voter and learner", id);
      }
    }
  }
  return {};
}

}  // namespace

Status on(Transition& transition, const Join& command) {
  FLUX_RETURN_IF_ERROR(transition.check_no_switchover());
  return transition.join(command);
}

Status Transition::join(const Join& command) {
  if (command.groups.empty()) return refuse(ErrorCode::kInvalidArgument, "name at least one group");
  std::vector<GroupSpec> specs = command.groups;
  GroupPlacer placer(config(), state_.silent, topology());
  for (GroupSpec& spec : specs) {
    if (spec.id == kAnyGroup) spec.id = next_group(config());
    const Group* old = config().group(spec.id);
    if (spec.id == kControlGroup) return refuse(ErrorCode::kInvalidArgument, "group 0 is the controller");
    if (old && old->alive()) return refuse(ErrorCode::kAlreadyExists, "group {} exists", spec.id);
    if (!old && config().groups.size() >= groups_max()) return refuse(ErrorCode::kTooLarge, "too many groups");
    if (spec.weight == 0 || spec.weight > kWeightMax) {
      return refuse(ErrorCode::kInvalidArgument, "group {}: the weight must be from 1 to {}", spec.id, kWeightMax);
    }
    FLUX_TRY(std::set<NodeId> voters, choose_voters(config(), topology(), placer, spec));
    const NodeId leader = placer.add(voters);
    draft().groups[spec.id] = {.id = spec.id,
                               .weight = spec.weight,
                               .born = next_num(),
                               .founders = voters,
                               .voters = voters,
                               .leader = leader};
  }
  for (const GroupSpec& spec : specs) {
    state_.progress[spec.id] = {};
    changes(spec.id);
    joined = spec.id;
  }
  return {};
}

Status on(Transition& transition, const Leave& command) {
  if (command.groups.empty()) return refuse(ErrorCode::kInvalidArgument, "name at least one group");
  FLUX_RETURN_IF_ERROR(transition.check_no_switchover());
  for (const GroupId id : command.groups) {
    const Group* group = transition.config().group(id);
    if (!group || !group->alive()) return refuse(ErrorCode::kNotFound, "there is no group {}", id);
    if (group->state == GroupState::kDraining) {
      return refuse(ErrorCode::kPrecondition, "group {} is leaving already", id);
    }
    FLUX_RETURN_IF_ERROR(
        transition.check_unplanned(fmt::format("group {}", id), [&](const Step& step) { return step.touches(id); }));
  }
  const auto stays = [&](const auto& item) {
    return item.second.state == GroupState::kServing && !command.groups.contains(item.first);
  };
  if (std::none_of(transition.config().groups.begin(), transition.config().groups.end(), stays)) {
    return refuse(ErrorCode::kPrecondition, "the last serving group cannot leave");
  }
  FLUX_RETURN_IF_ERROR(transition.check_room_for_plan());
  FLUX_TRY(const std::vector<MoveShard> moves, leaving_moves(transition.state(), command.groups));
  if (transition.state().groups_by_cores) {
    transition.state().groups_by_cores = false;
    transition.note = "groups are no longer added as the cluster gets more cores";
  }
  for (const GroupId id : command.groups) transition.draft().groups[id].state = GroupState::kDraining;
  for (const MoveShard& move : moves) transition.state().pins.erase(move.shard);
  transition.begin(PlanKind::kDrainGroup, {moves.begin(), moves.end()}, command.groups);
  return {};
}

void Transition::mark_serving(GroupId id) {
  ConfigDelta change{.groups = {*config().group(id)}};
  change.groups.front().state = GroupState::kServing;
  conclude_with(std::move(change));
}

Status on(Transition& transition, const Settled& command) {
  const Group* group = transition.config().group(command.group);
  if (!group || !group->alive()) return refuse(ErrorCode::kNotFound, "there is no group {}", command.group);
  if (command.num > transition.config().num) {
    return refuse(ErrorCode::kInvalidArgument, "there is no configuration {} yet", command.num);
  }
  if (command.num < group->born) {
    return refuse(ErrorCode::kStaleRequest, "group {} was born in configuration {}", command.group, group->born);
  }
  GroupProgress& progress = transition.state().progress[command.group];
  if (command.num <= progress.settled) return {};
  progress.settled = command.num;
  if (group->state == GroupState::kCreating) transition.mark_serving(command.group);
  end_steps(transition, StepPhase::kDone, [&](const Step& step) {
    const auto* move = std::get_if<MoveShard>(&step.task);
    return move && step.phase == StepPhase::kSettling && is_settled(transition.state(), *move, step.handed_over);
  });
  return {};
}

Status on(Transition& transition, const ReportGroup& command) {
  const Group* group = transition.config().group(command.group);
  if (!group || !group->alive()) return refuse(ErrorCode::kNotFound, "there is no group {}", command.group);
  FLUX_RETURN_IF_ERROR(check_members(transition.config(), command));
  const Index known = transition.state().progress_of(command.group).entry;
  const bool same = group->voters == command.voters && group->learners == command.learners;
  if (command.entry < known) {
    return refuse(ErrorCode::kStaleRequest, "group {} has reported entry {} already", command.group, known);
  }
  if (command.entry == known && !same) {
    return refuse(ErrorCode::kInvalidArgument, "group {}: two memberships at entry {}", command.group, known);
  }
  GroupProgress& progress = transition.state().progress[command.group];
  progress.entry = command.entry;
  if (same) return {};
  Group& changed = transition.draft().groups[command.group];
  // A recovery leaves the groups with one voter, which is often the same for all.
  const bool has_regrown = transition.state().upkeep.recoveries > 0 && command.voters.size() > changed.voters.size();
  changed.voters = command.voters;
  changed.learners = command.learners;
  if (has_regrown || !changed.voters.contains(changed.leader)) {
    changed.leader = choose_leader(transition.config(), changed.id, changed.voters);
  }
  end_steps(transition, StepPhase::kDone, [&](const Step& step) {
    const bool is_due = std::holds_alternative<ChangeReplica>(step.task) ||
                        (std::holds_alternative<SwitchVoters>(step.task) && step.phase == StepPhase::kSettling);
    return is_due && step.touches(command.group) && has_happened(transition, changed, step.task);
  });
  end_steps(transition, StepPhase::kUndone, [&](const Step& step) {
    const auto* change = std::get_if<ChangeReplica>(&step.task);
    return change && change->group == command.group && step.phase == StepPhase::kUndoing &&
           (change->add == kNobody || !changed.has(change->add));
  });
  return {};
}

}  // namespace flux::ctrl
