// Commands about nodes.
#include <algorithm>

#include "ctrl/transition.h"

namespace flux::ctrl {
namespace {

// The node; null if it does not exist or was removed.
const Node* present(const Config& config, NodeId id) {
  const Node* node = config.node(id);
  return node && node->state != NodeState::kRemoved ? node : nullptr;
}

Status check_record(const api::NodeRecord& record) {
  if (record.addresses.size() > kAddressesMax) return refuse(ErrorCode::kTooLarge, "a node has too many addresses");
  bool is_long = record.name.size() > kNameBytesMax;
  for (const auto& [protocol, address] : record.addresses) {
    is_long = is_long || protocol.size() > kNameBytesMax || address.size() > kNameBytesMax;
  }
  return is_long ? refuse(ErrorCode::kTooLarge, "a name or an address is too long") : Status();
}

// Returns the change that takes the node out of the group. `by` takes its place; if `by` is nobody or already a member,
// another node is chosen. `planned` collects the choices, so that those for several groups spread.
Result<ChangeReplica> replacement(Config& planned, const State& state, Group& group, NodeId node, NodeId by) {
  if (!group.voters.contains(node)) return ChangeReplica{.group = group.id, .remove = node};
  std::set<NodeId> members = group.voters;
  members.insert(group.learners.begin(), group.learners.end());
  if (by == kNobody || members.contains(by) || !state.topology.votes(by)) {
    const std::vector<NodeId> chosen =
        choose_nodes(planned, 1, members, state.silent, state.topology, future_voters(state.topology, group, node));
    if (chosen.empty()) {
      return refuse(ErrorCode::kPrecondition, "no other node that answers can take the place of node {} in group {}{}",
                    node, group.id,
                    state.topology.roles.empty() ? "" : "; add a voter, or exchange the roles with 'fluxctl promote'");
    }
    by = chosen.front();
  }
  group.learners.insert(by);
  return ChangeReplica{.group = group.id, .add = by, .remove = node};
}

// A standby or reader that may be dead gives up its learners at once, unless groups wait for it.
Status drop_copies(Transition& transition, NodeId node) {
  const bool is_needed =
      transition.topology().binds() && transition.topology().role_of(node) == api::NodeRole::kStandby;
  std::vector<GroupId> copied;
  for (const auto& [id, group] : transition.config().groups) {
    if (group.learners.contains(node)) copied.push_back(id);
  }
  if (is_needed && !copied.empty()) {
    return refuse(ErrorCode::kPrecondition, "the mode may wait for node {}: drain the node first", node);
  }
  for (const GroupId id : copied) transition.draft().groups[id].learners.erase(node);
  return {};
}

}  // namespace

Result<std::vector<Task>> Transition::replacements(NodeId node, NodeId by) {
  FLUX_RETURN_IF_ERROR(check_no_switchover());
  FLUX_RETURN_IF_ERROR(
      check_unplanned(fmt::format("node {}", node), [&](const Step& step) { return step.touches(node); }));
  FLUX_RETURN_IF_ERROR(check_room_for_plan());
  Config wanted = config();
  std::vector<Task> tasks;
  for (auto& [id, group] : wanted.groups) {
    if (!group.has(node)) continue;
    // The founders have agreed on the members of this group, and it may be waiting for just this node.
    if (group.state == GroupState::kCreating) {
      return refuse(ErrorCode::kPrecondition, "group {} does not serve yet: wait until it does, or remove it", id);
    }
    FLUX_RETURN_IF_ERROR(check_unplanned(fmt::format("group {}", id), [&](const Step& step) {
      return std::holds_alternative<ChangeReplica>(step.task) && step.touches(id);
    }));
    FLUX_TRY(const ChangeReplica change, replacement(wanted, state_, group, node, by));
    tasks.emplace_back(change);
  }
  return tasks;
}

Status on(Transition& transition, const AddNode& command) {
  api::NodeRecord record = command.record;
  // Removed nodes stay in the configuration, so their ids are not used again.
  const auto& nodes = transition.config().nodes;
  if (record.id == kNobody) record.id = nodes.empty() ? NodeId(1) : nodes.rbegin()->first + 1;
  if (command.cores == 0 || command.cores > kWeightMax) {
    return refuse(ErrorCode::kInvalidArgument, "the number of cores must be from 1 to {}", kWeightMax);
  }
  if (record.name.empty()) return refuse(ErrorCode::kInvalidArgument, "a node needs a name");
  FLUX_RETURN_IF_ERROR(check_record(record));
  if (const Node* old = transition.config().node(record.id)) {
    return refuse(ErrorCode::kAlreadyExists, "node {} {}", record.id,
                  old->state == NodeState::kRemoved ? "was removed, and its id cannot be used again" : "exists");
  }
  for (const auto& [id, node] : transition.config().nodes) {
    if (node.state != NodeState::kRemoved && node.record.name == record.name) {
      return refuse(ErrorCode::kAlreadyExists, "node {} is called '{}' already", id, record.name);
    }
    if (node.state != NodeState::kRemoved && !record.address(api::protocol::kPeer).empty() &&
        node.record.address(api::protocol::kPeer) == record.address(api::protocol::kPeer)) {
      return refuse(ErrorCode::kAlreadyExists, "node {} ('{}') has the address {} already", id, node.record.name,
                    record.address(api::protocol::kPeer));
    }
  }
  const auto present_nodes = std::count_if(nodes.begin(), nodes.end(),
                                           [](const auto& each) { return each.second.state != NodeState::kRemoved; });
  const size_t nodes_max = transition.rules() < kVersion3 ? kPresentNodesOfVersion2 : kPresentNodesMax;
  if (transition.rules() > kVersion0 && present_nodes >= static_cast<ptrdiff_t>(nodes_max)) {
    return refuse(ErrorCode::kTooLarge, "a cluster has at most {} nodes", nodes_max);
  }
  if (nodes.size() >= kNodesMax) return refuse(ErrorCode::kTooLarge, "too many nodes have been added and removed");
  transition.conclude_with({.nodes = {Node{.record = record, .cores = command.cores}}});
  transition.added = record.id;
  return {};
}

Status on(Transition& transition, const AnnounceNode& command) {
  const Node* node = present(transition.config(), command.record.id);
  if (!node) return refuse(ErrorCode::kNotFound, "there is no node {}", command.record.id);
  if (command.cores == 0 || command.cores > kWeightMax) {
    return refuse(ErrorCode::kInvalidArgument, "the number of cores must be from 1 to {}", kWeightMax);
  }
  FLUX_RETURN_IF_ERROR(check_record(command.record));
  if (command.record.name != node->record.name) {
    return refuse(ErrorCode::kInvalidArgument, "node {} is called '{}'", command.record.id, node->record.name);
  }
  if (node->announced && command.record == node->record && command.cores == node->cores) return {};
  transition.conclude_with(
      {.nodes = {Node{.record = command.record, .state = node->state, .cores = command.cores, .announced = true}}});
  transition.leave_lost_destinations();
  return {};
}

Status on(Transition& transition, const DrainNode& command) {
  const Node* node = present(transition.config(), command.node);
  if (!node) return refuse(ErrorCode::kNotFound, "there is no node {}", command.node);
  FLUX_RETURN_IF_ERROR(transition.check_is_spare(command.node));
  FLUX_TRY(const std::vector<Task> tasks, transition.replacements(command.node, kNobody));
  if (node->state == NodeState::kDraining && tasks.empty()) {
    return refuse(ErrorCode::kAlreadyExists, "node {} is drained already", command.node);
  }
  transition.draft().nodes[command.node].state = NodeState::kDraining;
  transition.begin(PlanKind::kDrainNode, tasks, {}, command.node);
  return {};
}

Status on(Transition& transition, const UndrainNode& command) {
  const Node* node = present(transition.config(), command.node);
  if (!node) return refuse(ErrorCode::kNotFound, "there is no node {}", command.node);
  if (node->state == NodeState::kActive) {
    return refuse(ErrorCode::kAlreadyExists, "node {} is not drained", command.node);
  }
  // RenewNode has taken the addresses, so no group could reach a replica there.
  if (node->record.addresses.empty()) {
    return refuse(ErrorCode::kPrecondition, "a new node has the name and the address of node {}", command.node);
  }
  FLUX_RETURN_IF_ERROR(transition.check_no_switchover());
  std::vector<PlanId> drains;
  for (const auto& [id, plan] : transition.state().plans) {
    if (plan.node != command.node || !plan.active() || plan.state == PlanState::kCancelling) continue;
    if (plan.kind == PlanKind::kReplaceNode) {
      return refuse(ErrorCode::kPrecondition, "plan {} replaces node {}: cancel the plan to keep the node", id,
                    command.node);
    }
    if (plan.kind == PlanKind::kDrainNode) drains.push_back(id);
  }
  for (const PlanId id : drains) {
    const Status cancelled = on(transition, ControlPlan{.plan = id, .verb = PlanVerb::kCancel});
    FLUX_CHECK(cancelled.ok(), "plan {}: {}", id, cancelled.message());
    transition.note = fmt::format("plan {} is cancelled; {}", id, transition.note);
  }
  transition.draft().nodes[command.node].state = NodeState::kActive;
  return {};
}

Status on(Transition& transition, const RemoveNode& command) {
  if (!present(transition.config(), command.node))
    return refuse(ErrorCode::kNotFound, "there is no node {}", command.node);
  FLUX_RETURN_IF_ERROR(transition.check_no_switchover());
  FLUX_RETURN_IF_ERROR(transition.check_is_spare(command.node));
  if (!transition.topology().votes(command.node)) FLUX_RETURN_IF_ERROR(drop_copies(transition, command.node));
  for (const auto& [id, group] : transition.config().groups) {
    if (!group.has(command.node)) continue;
    const bool has_heir = group.voters == std::set{command.node} && !transition.topology().roles.empty();
    return refuse(ErrorCode::kPrecondition, "group {} has a replica on node {}: {}", id, command.node,
                  has_heir ? "it is the last voter, so promote a standby first" : "drain or replace the node first");
  }
  FLUX_RETURN_IF_ERROR(transition.check_unplanned(fmt::format("node {}", command.node),
                                                  [&](const Step& step) { return step.touches(command.node); }));
  transition.remove(command.node);
  return {};
}

Status on(Transition& transition, const ReportSilent& command) {
  for (const NodeId id : command.nodes) {
    if (!present(transition.config(), id)) return refuse(ErrorCode::kNotFound, "there is no node {}", id);
  }
  if (!std::includes(command.nodes.begin(), command.nodes.end(), command.lost.begin(), command.lost.end())) {
    return refuse(ErrorCode::kInvalidArgument, "every lost node must also be silent");
  }
  transition.state().silent = command.nodes;
  transition.state().lost = command.lost;
  transition.leave_lost_destinations();
  return {};
}

Status on(Transition& transition, const ReplaceNode& command) {
  const Node* by = present(transition.config(), command.by);
  if (!present(transition.config(), command.node))
    return refuse(ErrorCode::kNotFound, "there is no node {}", command.node);
  if (!by) return refuse(ErrorCode::kNotFound, "there is no node {}", command.by);
  if (command.node == command.by || by->state != NodeState::kActive) {
    return refuse(ErrorCode::kPrecondition, "node {} is not active", command.by);
  }
  const api::NodeRole role = transition.topology().role_of(command.node);
  if (transition.topology().role_of(command.by) != role) {
    return refuse(ErrorCode::kPrecondition, "node {} is no {}, as node {} is; change its role first", command.by,
                  to_string(role), command.node);
  }
  FLUX_TRY(const std::vector<Task> tasks, transition.replacements(command.node, command.by));
  transition.draft().nodes[command.node].state = NodeState::kDraining;
  transition.begin(PlanKind::kReplaceNode, tasks, {}, command.node);
  return {};
}

Status on(Transition& transition, const RenewNode& command) {
  const Node* const found = present(transition.config(), command.node);
  if (!found) return refuse(ErrorCode::kNotFound, "there is no node {}", command.node);
  const Node old = *found;
  if (old.state != NodeState::kActive) return refuse(ErrorCode::kPrecondition, "node {} is not active", command.node);
  const std::set<NodeId>& silent = transition.state().silent;
  if (!silent.contains(command.node)) {
    return refuse(ErrorCode::kPrecondition, "node {} still answers: stop it, and wait until it is shown as silent",
                  command.node);
  }
  // The old directory is refused from now on, so no group may need it to change its members.
  for (const auto& [id, group] : transition.config().groups) {
    const auto answering = std::ranges::count_if(group.voters, [&](NodeId voter) { return !silent.contains(voter); });
    if (!group.has(command.node) || 2 * answering > std::ssize(group.voters)) continue;
    return refuse(ErrorCode::kPrecondition, "group {} has no quorum without node {}: start its other nodes first", id,
                  command.node);
  }
  const std::string suffix = fmt::format("~{}", command.node);
  const std::string former_name = old.record.name.substr(0, kNameBytesMax - suffix.size()) + suffix;
  for (const auto& [id, node] : transition.config().nodes) {
    if (node.state == NodeState::kRemoved || node.record.name != former_name) continue;
    return refuse(ErrorCode::kAlreadyExists, "node {} is called '{}' already", id, former_name);
  }
  transition.draft().nodes[command.node].record = {.id = command.node, .name = former_name, .addresses = {}};
  const api::Addresses peer = api::peer_only(old.record.address(api::protocol::kPeer));
  FLUX_RETURN_IF_ERROR(on(
      transition, AddNode{.record = {.id = kNobody, .name = old.record.name, .addresses = peer}, .cores = old.cores}));
  transition.draft_topology().set_role(transition.added, transition.topology().role_of(command.node));
  return on(transition, ReplaceNode{.node = command.node, .by = transition.added});
}

Status on(Transition& transition, const SetVersion& command) {
  if (command.version <= transition.state().version) return {};
  for (const auto& [id, node] : transition.config().nodes) {
    if (node.state == NodeState::kRemoved || command.pinned.contains(id)) continue;
    return refuse(ErrorCode::kPrecondition, "node {} ('{}') was added meanwhile", id, node.record.name);
  }
  transition.state().version = command.version;
  // Version 0 kept the reasons of steps that had ended, and a replay of its log does not. The replicas agree from here.
  for (auto& [id, plan] : transition.state().plans) {
    for (Step& step : plan.steps) {
      if (step.phase == StepPhase::kDone || step.phase == StepPhase::kUndone) step.reason.clear();
    }
  }
  return {};
}

}  // namespace flux::ctrl
