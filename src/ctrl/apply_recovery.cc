// The command that ends a recovery.
#include <algorithm>

#include "ctrl/transition.h"

namespace flux::ctrl {
namespace {

// The number of voters that each living group should get back.
using Copies = std::map<GroupId, size_t>;
// See RecoverBehindGroups.
using Applied = std::map<GroupId, ConfigNum>;

bool is_alive(const Config& config, GroupId id) { return config.group(id) && config.group(id)->alive(); }

Status check_members(const Config& config, const Recover& command) {
  if (command.survivors.empty()) return refuse(ErrorCode::kInvalidArgument, "a recovery needs a survivor");
  for (const NodeId id : command.survivors) {
    if (config.node(id) && config.node(id)->state != NodeState::kRemoved) continue;
    return refuse(ErrorCode::kNotFound, "node {} is not a member of the cluster", id);
  }
  if (!std::ranges::includes(command.survivors, command.promoted)) {
    return refuse(ErrorCode::kInvalidArgument, "only survivors can be promoted");
  }
  std::set<GroupId> named = command.timeline.dropped;
  for (const ReportGroup& report : command.groups) {
    const auto may_vote = [&](NodeId id) { return command.survivors.contains(id) && !report.learners.contains(id); };
    if (!named.insert(report.group).second || report.voters.empty() || !std::ranges::all_of(report.voters, may_vote) ||
        !std::ranges::includes(command.survivors, report.learners)) {
      return refuse(ErrorCode::kInvalidArgument, "group {}: invalid membership", report.group);
    }
  }
  std::set<GroupId> alive;
  for (const auto& [id, group] : config.groups) {
    if (group.alive()) alive.insert(id);
  }
  if (named == alive) return {};
  return refuse(ErrorCode::kPrecondition, "a recovery must keep or drop each group of the cluster, and no other");
}

// A group cannot settle a hand-over without the other group.
Status check_hand_overs(const State& state, const std::set<GroupId>& dropped) {
  for (const auto& [id, plan] : state.plans) {
    for (const Step& step : plan.steps) {
      const auto* move = std::get_if<MoveShard>(&step.task);
      if (!move || !plan.active() || step.phase != StepPhase::kSettling) continue;
      if (dropped.contains(move->from) == dropped.contains(move->to)) continue;
      const GroupId kept = dropped.contains(move->from) ? move->to : move->from;
      if (state.progress_of(kept).settled >= step.handed_over) continue;
      return refuse(ErrorCode::kPrecondition, "group {} hands shard {} over with a dropped group", kept, move->shard);
    }
  }
  return {};
}

// Returns the groups that can take the shards of dropped groups at once.
std::vector<Bin> heirs_of(const State& state, const std::set<GroupId>& dropped) {
  std::vector<Bin> heirs;
  for (const auto& [id, group] : state.config().groups) {
    if (!group.alive() || dropped.contains(id) || state.progress_of(id).busy()) continue;
    heirs.push_back({.id = id, .weight = group.weight, .load = state.config().owned_by(id)});
  }
  return heirs;
}

std::vector<Item> shards_of(const Config& config, const std::set<GroupId>& groups) {
  std::vector<Item> items;
  for (const auto& [id, keyspace] : config.keyspaces) {
    for (const Shard& shard : keyspace.shards) {
      if (groups.contains(shard.group)) items.push_back({.id = shard.id, .at = shard.group});
    }
  }
  return items;
}

// Cancels all plans. A hand-over goes on, unless it is with a dropped group.
void cancel_plans(Transition& transition, const std::set<GroupId>& dropped) {
  State& state = transition.state();
  for (auto& [id, plan] : state.plans) {
    if (!plan.active()) continue;
    plan.state = PlanState::kCancelling;
    std::erase_if(plan.groups, [&](GroupId group) { return !is_alive(transition.config(), group); });
    for (Step& step : plan.steps) {
      if (!State::is_open(plan, step)) continue;
      const auto* move = std::get_if<MoveShard>(&step.task);
      if (move && step.phase == StepPhase::kSettling) {
        if (dropped.contains(move->from) || dropped.contains(move->to)) step.finish();
        continue;
      }
      step.enter(StepPhase::kUndone);
      if (move) state.pins.erase(move->shard);
    }
    transition.advance(plan);
  }
}

void drop_groups(Transition& transition, const std::set<GroupId>& dropped, std::vector<Bin> heirs) {
  State& state = transition.state();
  std::map<ShardId, GroupId> owners;
  if (std::vector<Item> orphans = shards_of(transition.config(), dropped); !orphans.empty()) {
    for (const Relocation& each : hand_out(std::move(heirs), std::move(orphans))) owners[each.shard] = each.to;
  }
  for (auto& [id, keyspace] : transition.draft().keyspaces) {
    for (Shard& shard : keyspace.shards) {
      if (!dropped.contains(shard.group)) continue;
      shard.group = owners.at(shard.id);
      state.pins.erase(shard.id);
      transition.changes(shard.group);
    }
  }
  for (const GroupId id : dropped) {
    Group& group = transition.draft().groups[id];
    group = {.id = id, .state = GroupState::kGone, .born = group.born};
    state.progress.erase(id);
    state.upkeep.scrubs.erase(id);
  }
}

void give_roles(Transition& transition, const Recover& command) {
  if (!transition.topology().is_in_use()) return;
  api::Topology& topology = transition.draft_topology();
  const auto is_lost = [&](const auto& each) { return !command.survivors.contains(each.first); };
  std::erase_if(topology.roles, is_lost);
  std::erase_if(topology.sites, is_lost);
  for (const NodeId id : command.promoted) topology.set_role(id, api::NodeRole::kVoter);
  if (topology.roles.size() == command.survivors.size()) topology.roles.clear();
  const auto is_standby = [](const auto& each) { return each.second == api::NodeRole::kStandby; };
  if (std::ranges::none_of(topology.roles, is_standby)) {
    topology.mode = ReplicationMode::kAsync;
    topology.fence_after_ms = 0;
  }
  ++topology.mode_revision;
}

void keep_only_survivors(Transition& transition, const Recover& command) {
  State& state = transition.state();
  for (auto& [id, node] : transition.draft().nodes) {
    node.state = command.survivors.contains(id) ? NodeState::kActive : NodeState::kRemoved;
  }
  state.silent.clear();
  state.lost.clear();
  for (auto& [id, record] : state.upkeep.scrubs) {
    std::erase_if(record.wrong, [&](NodeId node) { return !command.survivors.contains(node); });
  }
  for (const ReportGroup& report : command.groups) {
    Group& group = transition.draft().groups[report.group];
    GroupProgress& progress = state.progress[report.group];
    group.voters = report.voters;
    group.learners = report.learners;
    group.state = progress.settled >= group.born ? GroupState::kServing : GroupState::kCreating;
    if (!group.voters.contains(group.leader)) group.leader = choose_leader(transition.config(), group.id, group.voters);
    progress.entry = report.entry;
  }
}

// Begins a plan that makes survivors voters, learners first, and removes the learners that are left. Standbys and
// readers keep their learners, and give up the votes that they have got with a fork.
void restore_copies(Transition& transition, Copies copies, const std::set<NodeId>& promoted) {
  const api::Topology& topology = transition.topology();
  Config planned = transition.config();
  for (const auto& [id, keyspace] : planned.keyspaces) {
    for (const Shard& shard : keyspace.shards) {
      copies[shard.group] = std::max<size_t>(copies[shard.group], keyspace.replication);
    }
  }
  std::vector<Task> tasks;
  for (auto& [id, group] : planned.groups) {
    if (!group.alive()) continue;
    const auto votes = [&](NodeId node) { return topology.votes(node); };
    const auto voters = static_cast<size_t>(std::ranges::count_if(group.voters, votes));
    size_t missing = copies[id] - std::min(copies[id], voters);
    const size_t earlier_tasks = tasks.size();
    std::set<NodeId> members = group.voters;
    for (const NodeId learner : group.learners) {
      members.insert(learner);
      if (!votes(learner)) continue;
      tasks.emplace_back(missing > 0 || promoted.contains(learner) ? ChangeReplica{.group = id, .add = learner}
                                                                   : ChangeReplica{.group = id, .remove = learner});
      if (missing > 0) --missing;
    }
    for (const NodeId node : choose_nodes(planned, missing, members, {}, topology, future_voters(topology, group))) {
      tasks.emplace_back(ChangeReplica{.group = id, .add = node});
      group.learners.insert(node);
    }
    if (voters == 0 && tasks.size() == earlier_tasks) continue;
    for (const NodeId voter : group.voters) {
      if (!votes(voter)) tasks.emplace_back(ChangeReplica{.group = id, .remove = voter});
    }
  }
  if (!tasks.empty() && transition.check_room_for_plan().ok()) transition.begin(PlanKind::kReplicate, tasks);
}

// The newest configuration that any of the groups has applied.
Result<ConfigNum> check_applied(const State& state, const Recover& command, const Applied& applied) {
  ConfigNum newest = state.config().num;
  for (const auto& [id, num] : applied) {
    if (!is_alive(state.config(), id) || !command.timeline.dropped.empty() ||
        num > state.config().num + kHistoryConfigsMax)
      return refuse(ErrorCode::kInvalidArgument, "the controller cannot overtake group {}", id);
    newest = std::max(newest, num);
  }
  return newest;
}

Status recover(Transition& transition, const Recover& command, const Applied& applied) {
  State& state = transition.state();
  const api::Timeline& timeline = command.timeline;
  if (timeline.id == api::TimelineId() || timeline.cause != api::Timeline::Cause::kRecovery ||
      timeline.forks.size() > transition.groups_max() + 1) {
    return refuse(ErrorCode::kInvalidArgument, "the timeline is not that of a recovery");
  }
  if (timeline.id == state.upkeep.recovery) return {};  // it came twice
  if (timeline.id < state.upkeep.recovery) return refuse(ErrorCode::kStaleRequest, "a later recovery has ended");
  FLUX_RETURN_IF_ERROR(check_members(state.config(), command));
  FLUX_RETURN_IF_ERROR(check_hand_overs(state, timeline.dropped));
  FLUX_TRY(const ConfigNum newest, check_applied(state, command, applied));
  const ConfigNum kept = state.config().num;
  // Nothing refuses after this unless groups are dropped.
  while (state.config().num < newest)
    state.history.push_change({.num = state.config().num + 1, .nodes = {}, .groups = {}, .keyspaces = {}});
  for (const auto& [id, num] : applied) transition.changes(id);
  Copies copies;
  for (const auto& [id, group] : state.config().groups)
    copies[id] = std::min<size_t>(group.voters.size(), kReplicasMax);
  api::Timeline begun = timeline;
  begun.removed.clear();
  for (const auto& [id, node] : state.config().nodes) {
    if (node.state != NodeState::kRemoved && !command.survivors.contains(id)) begun.removed.insert(id);
  }
  give_roles(transition, command);
  std::vector<Bin> heirs = heirs_of(state, timeline.dropped);
  if (heirs.empty() && !shards_of(state.config(), timeline.dropped).empty()) {
    // It refuses before it changes more than the drafts, and nothing after it refuses.
    const auto votes = [&](NodeId id) { return transition.topology().votes(id); };
    const NodeId founder = *std::ranges::find_if(command.survivors, votes);
    transition.draft().nodes[founder].state = NodeState::kActive;
    FLUX_RETURN_IF_ERROR(transition.join(Join{{{.id = kAnyGroup, .voters = {founder}}}}));
    heirs.push_back({.id = transition.joined});
  }
  if (state.version >= kVersion3) state.kept_configs[timeline.id] = kept;
  keep_only_survivors(transition, command);
  drop_groups(transition, timeline.dropped, std::move(heirs));
  cancel_plans(transition, timeline.dropped);
  restore_copies(transition, std::move(copies), command.promoted);
  state.upkeep.recovery = timeline.id;
  ++state.upkeep.recoveries;
  transition.begin_timeline(std::move(begun));
  return {};
}

}  // namespace

Status on(Transition& transition, const Recover& command) { return recover(transition, command, {}); }

Status on(Transition& transition, const RecoverBehindGroups& command) {
  return recover(transition, command.recover, command.applied);
}

}  // namespace flux::ctrl
