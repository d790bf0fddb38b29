#include "node/control/cluster_state.h"

#include <fmt/core.h>

#include <algorithm>

namespace flux::node {
namespace {

// The kept log may end with entries of a deposed leader, in whose places the next one has committed others. The leader
// of the last kept entry had all that was committed up to its term (Raft paper, section 5.4.3).
bool keeps(const api::Timeline& timeline, const api::Fork& fork, const api::Position& position) {
  if (position.index > fork.last.index) return false;
  if (fork.verdict == api::Verdict::kNoLoss) return true;
  if (position.term != Term()) return position.term <= fork.last.term;
  // Without a term, the time must tell. A version from beyond the failover is ahead of its clock, and tells nothing.
  const WallMillis written = wall_of(position.version);
  return written <= fork.time || written > timeline.began;
}

// A group may have been made, and have taken writes, after the last entry that the controller has kept.
bool has_forgotten_group(const api::Timeline& timeline, const ClusterState& known, const api::Position& position) {
  const auto fork = std::ranges::find(timeline.forks, kControlGroup, &api::Fork::group);
  if (fork == timeline.forks.end() || fork->verdict == api::Verdict::kNoLoss) return false;
  const ctrl::Group* const group = known.config->group(position.group);
  if (group == nullptr) return true;
  // The numbers of the lost configurations are used again, and so is the id of the group.
  const auto kept = known.kept_configs.find(timeline.id);
  if (kept != known.kept_configs.end() && group->born > kept->second) return true;
  return position.config != ConfigNum() && group->born > position.config;
}

// If a position names no configuration, its timeline is unknown, and the time of the write must tell.
uint64_t recoveries_before(const api::Position& position, const api::Upkeep& upkeep) {
  if (position.config != ConfigNum()) return position.timeline;
  const auto is_later = [&](const api::Timeline& each) {
    return each.cause == api::Timeline::Cause::kRecovery && position.version != Version() &&
           wall_of(position.version) < each.began;
  };
  const uint64_t by_time = upkeep.recoveries - static_cast<uint64_t>(std::ranges::count_if(upkeep.timelines, is_later));
  return std::clamp(position.timeline, by_time, upkeep.recoveries);
}

}  // namespace

bool ClusterState::has_replica(GroupId group, NodeId node) const {
  const ctrl::Group* found = config->group(group);
  if (found == nullptr || !found->alive()) return false;
  if (found->has(node) || topology->copies_of(group).contains(node)) return true;
  // A node that is to be added appears in the configuration only when it is a member.
  const auto adds = [&](const ctrl::Step& step) {
    const auto* change = std::get_if<ctrl::ChangeReplica>(&step.task);
    return change != nullptr && change->group == group && change->add == node &&
           step.phase != ctrl::StepPhase::kPending;
  };
  if (open_step(adds).step != nullptr) return true;
  for (const ctrl::Action& action : actions) {
    const auto* change = std::get_if<ctrl::ChangeMembers>(&action);
    if (change != nullptr && change->change.group == group && change->change.add == node) return true;
  }
  return false;
}

Status ClusterState::check_kept(const api::Position& position) const {
  const uint64_t timeline = recoveries_before(position, *upkeep);
  if (timeline > upkeep->recoveries) {
    return {ErrorCode::kUnavailable, "the position is from a later timeline than this node has; ask a promoted node"};
  }
  uint64_t later = upkeep->recoveries - timeline;
  for (auto each = upkeep->timelines.rbegin(); each != upkeep->timelines.rend() && later > 0; ++each) {
    if (each->cause != api::Timeline::Cause::kRecovery) continue;
    --later;
    const auto fork = std::ranges::find(each->forks, position.group, &api::Fork::group);
    const bool is_kept =
        fork != each->forks.end() ? keeps(*each, *fork, position) : !has_forgotten_group(*each, *this, position);
    if (is_kept && !each->dropped.contains(position.group)) continue;
    return {ErrorCode::kLost, fmt::format("the write at {}:{} was lost in a failover; see 'fluxctl timeline list'",
                                          position.group, position.index)};
  }
  return {};
}

ClusterStatePtr make_cluster_state(const ctrl::State& state, Index at, const ClusterState& before) {
  auto cluster_state = std::make_shared<ClusterState>();
  cluster_state->at = at;
  if (state.config().num == before.config->num) {
    cluster_state->config = before.config;
    cluster_state->routes = before.routes;
  } else {
    cluster_state->config = std::make_shared<const ctrl::Config>(state.config());
    cluster_state->routes = std::make_shared<const client::RoutingMap>(state.config());
  }
  cluster_state->progress = state.progress;
  cluster_state->plans = state.plans;
  cluster_state->pins = state.pins;
  cluster_state->balance = state.balance;
  cluster_state->groups_by_cores = state.groups_by_cores;
  cluster_state->limits = state.limits;
  cluster_state->silent = state.silent;
  cluster_state->lost = state.lost;
  cluster_state->actions = ctrl::next_actions(state);
  cluster_state->users =
      state.users.revision == before.users->revision ? before.users : std::make_shared<const api::Users>(state.users);
  cluster_state->feeds = state.feeds;
  cluster_state->eviction = state.eviction;
  cluster_state->kept_configs = state.kept_configs;
  cluster_state->quotas = state.quotas;
  cluster_state->version = state.version;
  cluster_state->upkeep =
      state.upkeep == *before.upkeep ? before.upkeep : std::make_shared<const api::Upkeep>(state.upkeep);
  cluster_state->topology =
      state.topology == *before.topology ? before.topology : std::make_shared<const api::Topology>(state.topology);
  cluster_state->indexes =
      state.indexes == *before.indexes ? before.indexes : std::make_shared<const api::IndexDefinitions>(state.indexes);
  for (const auto& [id, index] : state.indexes) {
    if (index.has_unique_field()) cluster_state->with_unique_index.insert(index.keyspace.id);
  }
  return cluster_state;
}

}  // namespace flux::node
