// Commands about roles, sites and the mode of replication.
#include <fmt/format.h>

#include <algorithm>

#include "ctrl/standbys.h"
#include "ctrl/transition.h"

namespace flux::ctrl {
namespace {

bool has_standby(const Config& config, const api::Topology& topology, const std::set<NodeId>& except) {
  return std::ranges::any_of(topology.roles, [&](const auto& each) {
    const Node& node = *config.node(each.first);
    return !except.contains(each.first) && each.second == api::NodeRole::kStandby && node.state == NodeState::kActive &&
           node.announced;
  });
}

// A learner of the node becomes a voter where its group has too few, and is removed elsewhere.
Result<std::vector<Task>> end_copies(Transition& transition, NodeId node) {
  const Config& config = transition.config();
  std::map<GroupId, size_t> wanted;
  for (const auto& [id, keyspace] : config.keyspaces) {
    for (const Shard& shard : keyspace.shards) {
      wanted[shard.group] = std::max<size_t>(wanted[shard.group], keyspace.replication);
    }
  }
  FLUX_RETURN_IF_ERROR(transition.check_room_for_plan());
  FLUX_RETURN_IF_ERROR(
      transition.check_unplanned(fmt::format("node {}", node), [&](const Step& step) { return step.touches(node); }));
  std::vector<Task> tasks;
  for (const auto& [id, group] : config.groups) {
    if (!group.learners.contains(node)) continue;
    const bool lacks_voter = future_voters(transition.topology(), group, node).size() < wanted[id];
    tasks.emplace_back(lacks_voter ? ChangeReplica{.group = id, .add = node}
                                   : ChangeReplica{.group = id, .remove = node});
  }
  return tasks;
}

// The learners of the node stay.
Result<std::vector<Task>> end_votes(Transition& transition, NodeId node) {
  const Config& config = transition.config();
  const auto may_vote = [&](const auto& each) {
    return each.first != node && each.second.state == NodeState::kActive && transition.topology().votes(each.first);
  };
  if (std::ranges::none_of(config.nodes, may_vote)) {
    return refuse(ErrorCode::kPrecondition,
                  "node {} is the last voter; exchange it with a standby by 'fluxctl promote', or add a voter first",
                  node);
  }
  FLUX_TRY(std::vector<Task> tasks, transition.replacements(node, kNobody));
  std::erase_if(tasks, [](const Task& task) { return std::get<ChangeReplica>(task).add == kNobody; });
  return tasks;
}

}  // namespace

Status Transition::check_is_spare(NodeId node) const {
  if (!topology().binds() || has_standby(config(), topology(), {node})) return {};
  if (topology().role_of(node) != api::NodeRole::kStandby) return {};
  return refuse(ErrorCode::kPrecondition,
                "node {} is the last standby, and the mode needs one; add another, or run 'fluxctl replication mode "
                "async' first",
                node);
}

void Transition::follow_topology() {
  api::Topology& known = state_.topology;
  if (!known.roles.empty() || !known.copies.empty()) known.copies = assign_copies(config(), known, state_.lost);
  if (known.leader_regions.empty()) return;
  std::vector<std::pair<GroupId, std::set<NodeId>>> misled;
  for (const auto& [id, group] : config().groups) {
    std::set<NodeId> best = preferred_leaders(known, group.voters, state_.silent);
    if (group.alive() && !best.contains(group.leader)) misled.emplace_back(id, std::move(best));
  }
  for (const auto& [id, best] : misled) {
    const NodeId leader = choose_leader(config(), id, best);
    draft().groups[id].leader = leader;
  }
}

Status on(Transition& transition, const AddNodeAs& command) {
  api::Topology& topology = transition.draft_topology();  // first, so that the node joins the same draft
  FLUX_RETURN_IF_ERROR(on(transition, command.node));
  topology.set_role(transition.added, command.role);
  return {};
}

Status on(Transition& transition, const SetRole& command) {
  const Node* const node = transition.config().node(command.node);
  if (!node || node->state == NodeState::kRemoved)
    return refuse(ErrorCode::kNotFound, "there is no node {}", command.node);
  if (node->state != NodeState::kActive) return refuse(ErrorCode::kPrecondition, "node {} is not active", command.node);
  FLUX_RETURN_IF_ERROR(transition.check_no_switchover());
  if (command.role != api::NodeRole::kStandby) FLUX_RETURN_IF_ERROR(transition.check_is_spare(command.node));
  const bool will_vote = command.role == api::NodeRole::kVoter;
  FLUX_TRY(const std::vector<Task> tasks,
           will_vote ? end_copies(transition, command.node) : end_votes(transition, command.node));
  // Repeating the command makes up for an earlier plan that was cancelled.
  if (transition.topology().role_of(command.node) == command.role && tasks.empty()) return {};
  transition.draft_topology().set_role(command.node, command.role);
  if (!tasks.empty()) transition.begin(PlanKind::kChangeRole, tasks, {}, command.node);
  return {};
}

Status on(Transition& transition, const AnnounceSite& command) {
  const Node* const node = transition.config().node(command.node);
  if (!node || node->state == NodeState::kRemoved)
    return refuse(ErrorCode::kNotFound, "there is no node {}", command.node);
  FLUX_RETURN_IF_ERROR(command.site.validate());
  if (transition.topology().site_of(command.node) == command.site) return {};
  std::map<NodeId, api::Site>& sites = transition.state().topology.sites;
  sites.erase(command.node);
  if (command.site != api::Site()) sites[command.node] = command.site;
  transition.conclude_with({});  // clients fetch the topology with the next configuration
  return {};
}

Status on(Transition& transition, const SetMode& command) {
  FLUX_RETURN_IF_ERROR(api::check_fence(command.mode, command.fence_after_ms));
  api::Topology& next = transition.draft_topology();
  next.mode = command.mode;
  next.fence_after_ms = command.fence_after_ms;
  ++next.mode_revision;
  if (command.is_forced) next.forced_revision = next.mode_revision;
  if (!next.binds() || has_standby(transition.config(), next, transition.state().silent)) return {};
  return refuse(
      ErrorCode::kPrecondition,
      "this mode needs a standby that answers; add one with 'fluxctl node add NAME=HOST:PORT --role standby', and "
      "start it");
}

Status on(Transition& transition, const SetStandbyCopies& command) {
  if (command.copies == 0 || command.copies > kReplicasMax) {
    return refuse(ErrorCode::kInvalidArgument, "the number of copies must be from 1 to {}", kReplicasMax);
  }
  FLUX_RETURN_IF_ERROR(transition.check_no_switchover());
  transition.draft_topology().standby_copies = command.copies;
  return {};
}

Status on(Transition& transition, const PreferLeaders& command) {
  std::set<std::string> known;
  for (const auto& [id, site] : transition.topology().sites) {
    if (!site.region.empty()) known.insert(site.region);
  }
  for (const std::string& region : command.regions) {
    FLUX_RETURN_IF_ERROR((api::Site{.region = region, .zone = {}}).validate());
    if (!known.contains(region)) {
      return refuse(
          ErrorCode::kNotFound, "no node is in the region '{}'; {}", region,
          known.empty() ? "start the nodes with --region" : fmt::format("the regions are {}", fmt::join(known, ", ")));
    }
    if (std::ranges::count(command.regions, region) > 1) {
      return refuse(ErrorCode::kInvalidArgument, "the region '{}' is named twice", region);
    }
  }
  transition.draft_topology().leader_regions = command.regions;
  return {};
}

}  // namespace flux::ctrl
