// Commands for the members of etcd's API, where each voting member has a copy of the data (docs/design/0041-etcd.md).
#include <algorithm>

#include "api/system_keys.h"
#include "ctrl/transition.h"

namespace flux::ctrl {
namespace {

Result<Node> member(const Config& config, NodeId id) {
  const Node* const node = config.node(id);
  if (node == nullptr || node->state == NodeState::kRemoved)
    return refuse(ErrorCode::kNotFound, "there is no node {}", id);
  return *node;
}

// The nodes besides `except` that may have votes in groups.
uint32_t other_voters(const Transition& transition, NodeId except) {
  return static_cast<uint32_t>(std::ranges::count_if(transition.config().nodes, [&](const auto& each) {
    const auto& [id, node] = each;
    return id != except && node.state == NodeState::kActive && transition.topology().votes(id) &&
           !api::is_unstarted(node.record.name);
  }));
}

std::map<GroupId, size_t> voters_by_keyspaces(const Config& config) {
  std::map<GroupId, size_t> wanted;
  for (const auto& [id, keyspace] : config.keyspaces) {
    for (const Shard& shard : keyspace.shards)
      wanted[shard.group] = std::max<size_t>(wanted[shard.group], keyspace.replication);
  }
  return wanted;
}

Status check_members_rest(Transition& transition) {
  FLUX_RETURN_IF_ERROR(transition.check_no_switchover());
  FLUX_RETURN_IF_ERROR(transition.check_room_for_plan());
  const Status unplanned = transition.check_unplanned(
      "the members", [](const Step& step) { return std::holds_alternative<ChangeReplica>(step.task); });
  return unplanned.ok() ? Status() : Status(ErrorCode::kUnavailable, unplanned.message());
}

// Stores of etcd, and the keyspaces that all other voters have, get a copy on the node.
Status give_votes(Transition& transition, NodeId node) {
  FLUX_RETURN_IF_ERROR(check_members_rest(transition));
  const uint32_t others = other_voters(transition, node);
  for (auto& [id, keyspace] : transition.draft().keyspaces) {
    if (keyspace.replication != others && !api::is_reserved(keyspace.name)) continue;
    if (keyspace.replication <= others && keyspace.replication < kReplicasMax) ++keyspace.replication;
  }
  transition.draft_topology().set_role(node, api::NodeRole::kVoter);
  std::map<GroupId, size_t> wanted = voters_by_keyspaces(transition.config());
  std::vector<Task> tasks;
  for (const auto& [id, group] : transition.config().groups) {
    if (group.state != GroupState::kServing || group.voters.contains(node)) continue;
    if (group.voters.size() < wanted[id]) {
      tasks.emplace_back(ChangeReplica{.group = id, .add = node});
    } else if (group.learners.contains(node)) {
      tasks.emplace_back(ChangeReplica{.group = id, .remove = node});
    }
  }
  if (!tasks.empty()) transition.begin(PlanKind::kChangeRole, tasks, {}, node);
  return {};
}

Status check_has_quorum_without(const State& state, const Group& group, NodeId node) {
  const auto answering =
      std::ranges::count_if(group.voters, [&](NodeId each) { return each != node && !state.silent.contains(each); });
  if (2 * answering > std::ssize(group.voters) - 1) return {};
  return refuse(ErrorCode::kPrecondition, "group {} would have no quorum without node {}", group.id, node);
}

size_t fewest_voters(const Config& config, const Keyspace& keyspace) {
  size_t fewest = kReplicasMax;
  for (const Shard& shard : keyspace.shards) fewest = std::min(fewest, config.group(shard.group)->voters.size());
  return fewest;
}

}  // namespace

void take_back_member_change(Transition& transition, const Plan& plan) {
  const bool is_promotion = plan.kind == PlanKind::kChangeRole;
  if (!is_promotion && plan.kind != PlanKind::kDrainNode) return;
  std::set<GroupId> unchanged;
  for (const Step& step : plan.steps) {
    const auto* const change = std::get_if<ChangeReplica>(&step.task);
    if (change == nullptr || (step.phase != StepPhase::kUndone && step.phase != StepPhase::kUndoing)) continue;
    const bool removes_voter =
        change->add == kNobody && transition.config().group(change->group)->voters.contains(plan.node);
    if (is_promotion ? change->add == plan.node : removes_voter) unchanged.insert(change->group);
  }
  if (unchanged.empty()) return;
  const uint32_t others = other_voters(transition, plan.node);
  for (auto& [id, keyspace] : transition.draft().keyspaces) {
    if (std::ranges::none_of(keyspace.shards, [&](const Shard& shard) { return unchanged.contains(shard.group); }))
      continue;
    const size_t voters = fewest_voters(transition.config(), keyspace);
    if (is_promotion && keyspace.replication == voters + 1) --keyspace.replication;
    if (!is_promotion && keyspace.replication == others && voters == others + 1) ++keyspace.replication;
  }
  const auto has_vote = [&](const auto& each) { return each.second.voters.contains(plan.node); };
  if (is_promotion && std::ranges::none_of(transition.config().groups, has_vote))
    transition.draft_topology().set_role(plan.node, api::NodeRole::kReader);
}

Status on(Transition& transition, const StartMember& command) {
  FLUX_TRY(const Node node, member(transition.config(), command.node));
  if (!api::is_unstarted(node.record.name))
    return refuse(ErrorCode::kAlreadyExists, "node {} is called '{}' already", command.node, node.record.name);
  if (command.name.empty() || command.name.size() > kNameBytesMax || api::is_unstarted(command.name))
    return refuse(ErrorCode::kInvalidArgument, "this is no name for a node");
  for (const auto& [id, other] : transition.config().nodes) {
    if (other.state != NodeState::kRemoved && other.record.name == command.name)
      return refuse(ErrorCode::kAlreadyExists, "node {} is called '{}' already", id, command.name);
  }
  if (node.state != NodeState::kActive) return refuse(ErrorCode::kPrecondition, "node {} is not active", command.node);
  transition.draft().nodes[command.node].record.name = command.name;
  return transition.topology().votes(command.node) ? give_votes(transition, command.node) : Status();
}

Status on(Transition& transition, const PromoteMember& command) {
  FLUX_TRY(const Node node, member(transition.config(), command.node));
  if (transition.topology().votes(command.node))
    return refuse(ErrorCode::kAlreadyExists, "node {} is a voter already", command.node);
  if (node.state != NodeState::kActive || !node.announced || transition.state().silent.contains(command.node))
    return refuse(ErrorCode::kPrecondition, "node {} does not answer", command.node);
  FLUX_RETURN_IF_ERROR(transition.check_is_spare(command.node));
  return give_votes(transition, command.node);
}

Status on(Transition& transition, const RemoveMember& command) {
  FLUX_RETURN_IF_ERROR(member(transition.config(), command.node).status());
  const uint32_t others = other_voters(transition, command.node);
  if (others == 0) return refuse(ErrorCode::kPrecondition, "node {} is the last voter", command.node);
  FLUX_RETURN_IF_ERROR(transition.check_is_spare(command.node));
  FLUX_RETURN_IF_ERROR(check_members_rest(transition));
  for (auto& [id, keyspace] : transition.draft().keyspaces)
    keyspace.replication = std::min(keyspace.replication, others);
  std::map<GroupId, size_t> wanted = voters_by_keyspaces(transition.config());
  std::vector<Task> tasks;
  for (const auto& [id, group] : transition.config().groups) {
    if (!group.has(command.node)) continue;
    if (group.state == GroupState::kCreating) return refuse(ErrorCode::kUnavailable, "group {} does not serve yet", id);
    ChangeReplica change{.group = id, .remove = command.node};
    if (group.voters.contains(command.node) && group.voters.size() <= std::max<size_t>(wanted[id], 1)) {
      std::set<NodeId> members = group.voters;
      members.insert(group.learners.begin(), group.learners.end());
      const std::vector<NodeId> chosen =
          choose_nodes(transition.config(), 1, members, transition.state().silent, transition.topology(),
                       future_voters(transition.topology(), group, command.node));
      if (!chosen.empty()) change.add = chosen.front();
    }
    if (group.voters.contains(command.node) && change.add == kNobody)
      FLUX_RETURN_IF_ERROR(check_has_quorum_without(transition.state(), group, command.node));
    tasks.emplace_back(change);
  }
  transition.draft().nodes[command.node].state = NodeState::kDraining;
  transition.begin(PlanKind::kDrainNode, tasks, {}, command.node);
  return {};
}

Status on(Transition& transition, const ChooseLeader& command) {
  const Group* const group = transition.config().group(command.group);
  if (group == nullptr || !group->voters.contains(command.node))
    return refuse(ErrorCode::kNotFound, "node {} is no voter of group {}", command.node, command.group);
  if (!preferred_leaders(transition.topology(), group->voters, transition.state().silent).contains(command.node))
    return refuse(ErrorCode::kPrecondition, "node {} is outside the regions for leaders", command.node);
  if (group->leader != command.node) transition.draft().groups[command.group].leader = command.node;
  return {};
}

}  // namespace flux::ctrl
