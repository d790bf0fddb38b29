#include "node/control/recovery_plan.h"

#include <fmt/core.h>

#include <algorithm>
#include <optional>

namespace flux::node {
namespace {

using kv::ShardState;

// The id of a fence has the number of its recovery above these random bits.
constexpr int kRandomBits = 48;

uint64_t number_of(api::TimelineId id) { return id.value() >> kRandomBits; }

// Raft paper, section 5.4.1.
bool is_newer(EntryId a, EntryId b) { return std::pair(a.term, a.index) > std::pair(b.term, b.index); }

bool has_committed_entry(const ReplicaSurvey& replica, EntryId entry) {
  if (entry.index <= replica.commit.index) return true;
  const auto end = std::ranges::lower_bound(replica.term_ends, entry.index, {}, &EntryId::index);
  return end != replica.term_ends.end() && end->term == entry.term;
}

// Whether the nodes for which `counts` is true are a quorum of the replica's membership.
bool has_quorum(const ReplicaSurvey& replica, auto counts) {
  const auto is_quorum = [&](const std::set<NodeId>& voters) {
    return voters.empty() || 2 * std::ranges::count_if(voters, counts) > std::ssize(voters);
  };
  return is_quorum(replica.voters) && is_quorum(replica.outgoing);
}

std::optional<ShardState> state_of(const ReplicaSurvey& replica, ShardId shard) {
  const auto found = replica.shards.find(shard);
  return found == replica.shards.end() ? std::nullopt : std::optional(found->second.state);
}

// Each of these returns why the group or the move is torn; empty if it is not.
std::string tear_of_group(const ctrl::State& state, GroupId id, const ReplicaSurvey& leader) {
  const ctrl::GroupProgress& progress = state.progress_of(id);
  if (leader.config_num > progress.changed) {
    return fmt::format("group {} has applied configuration {}, which the controller has lost", id, leader.config_num);
  }
  if (leader.config_num < progress.settled) {
    return fmt::format("group {} has lost configuration {}, which changed its shards", id, progress.settled);
  }
  if (leader.config_num > progress.settled) return {};
  size_t served = 0;
  for (const auto& [shard, info] : leader.shards) {
    if (info.state == ShardState::kStaged || info.state == ShardState::kErasing) continue;
    if (info.state != ShardState::kServing)
      return fmt::format("group {} has lost the end of the move of shard {}", id, shard);
    const ctrl::Shard* const known = state.config().place(shard).shard;
    if (known != nullptr && known->group == id)
      ++served;
    else if (!progress.busy())
      return fmt::format("group {} serves shard {}, which it does not own", id, shard);
  }
  if (progress.busy() || served == state.config().owned_by(id)) return {};
  return fmt::format("group {} does not serve all shards that it owns", id);
}

// `source` or `destination` is null if its group is dropped.
std::string tear_of_hand_over(const ctrl::State& state, const ctrl::Step& step, const ReplicaSurvey* source,
                              const ReplicaSurvey* destination, bool is_source_forked) {
  const auto& move = std::get<ctrl::MoveShard>(step.task);
  const auto torn = [&](std::string_view why) {
    return fmt::format("shard {} was moving from group {} to group {}, and {}", move.shard, move.from, move.to, why);
  };
  const auto has_settled = [&](GroupId group) { return state.progress_of(group).settled >= step.handed_over; };
  if (source == nullptr || destination == nullptr) {
    const bool waits =
        (source != nullptr && !has_settled(move.from)) || (destination != nullptr && !has_settled(move.to));
    return waits ? torn("one of them is dropped") : "";
  }
  const std::optional<ShardState> copy = state_of(*destination, move.shard);
  const bool has_confirmed = has_settled(move.to) || copy == ShardState::kServing;
  if (source->config_num < step.handed_over) {
    // The copy may have writes that the source has lost.
    const bool has_copy = has_confirmed || (copy && copy != ShardState::kErasing);
    return has_copy && is_source_forked ? torn("the source may have lost writes that were copied already") : "";
  }
  if (!has_settled(move.from) && state_of(*source, move.shard) == ShardState::kBePulling) {
    return has_confirmed ? torn("the source has forgotten that the move is complete") : "";
  }
  return has_confirmed || copy == ShardState::kGcing ? "" : torn("the destination has lost a part of the only copy");
}

}  // namespace

SurvivingReplicas surviving_replicas(std::span<const NodeSurvey> surveys, GroupId group, ConfigNum born) {
  SurvivingReplicas replicas;
  for (const NodeSurvey& survey : surveys) {
    const auto found = survey.replicas.find(group);
    if (found == survey.replicas.end()) continue;
    const ReplicaSurvey& replica = found->second;
    if (replica.runs && replica.born == born && !replica.voters.empty()) replicas[survey.id] = &replica;
  }
  return replicas;
}

bool can_elect(const SurvivingReplicas& replicas) {
  return std::ranges::any_of(replicas, [&](const auto& each) {
    const ReplicaSurvey& replica = *each.second;
    const auto grants = [&](NodeId id) {
      return replicas.contains(id) && !is_newer(replicas.at(id)->last, replica.last);
    };
    return (replica.voters.contains(each.first) || replica.outgoing.contains(each.first)) &&
           has_quorum(replica, grants);
  });
}

// A log with a higher last term may lack a committed entry (Raft paper, Figure 8).
NodeId choose_log(const SurvivingReplicas& replicas) {
  FLUX_CHECK(!replicas.empty());
  auto chosen = std::ranges::max_element(replicas, {}, [](const auto& each) { return each.second->commit.index; });
  const EntryId committed = chosen->second->commit;
  for (auto each = replicas.begin(); each != replicas.end(); ++each) {
    const ReplicaSurvey& replica = *each->second;
    if (has_committed_entry(replica, committed) && is_newer(replica.last, chosen->second->last)) chosen = each;
  }
  return chosen->first;
}

NodeId settled_leader(const SurvivingReplicas& replicas) {
  for (const auto& [id, replica] : replicas) {
    if (!replica->is_leading || !has_quorum(*replica, [&](NodeId voter) { return replicas.contains(voter); })) continue;
    const auto deposes = [leader = replica](const auto& other) {
      return leader->has_member(other.first) && other.second->term > leader->term;
    };
    if (std::ranges::none_of(replicas, deposes)) return id;
  }
  return kNobody;
}

bool has_open_fence(std::span<const NodeSurvey> surveys) {
  // A node that lags has not seen the end of the recovery yet.
  return std::ranges::any_of(surveys, [&](const NodeSurvey& one) {
    return one.fence.is_open() && std::ranges::none_of(surveys, [&](const NodeSurvey& other) {
             return other.fence.id >= one.fence.id && !other.fence.is_open();
           });
  });
}

Result<Fence> next_fence(std::span<const NodeSurvey> surveys, uint64_t random) {
  FLUX_CHECK(!surveys.empty());
  const NodeSurvey& newest =
      *std::ranges::max_element(surveys, {}, [](const NodeSurvey& each) { return each.fence.id; });
  const bool is_open = has_open_fence(surveys);
  Fence next;
  for (const NodeSurvey& survey : surveys) {
    next.survivors.insert(survey.id);
    if (survey.fence.id == newest.fence.id) continue;
    // An interrupted command may have left this node out. With the same number, it was recovered on its own.
    if (is_open && newest.fence.survivors.contains(survey.id) &&
        number_of(survey.fence.id) < number_of(newest.fence.id)) {
      continue;
    }
    return Status(ErrorCode::kPrecondition,
                  fmt::format("an earlier recovery has separated '{}' from '{}' for good; keep only one of them",
                              survey.name, newest.name));
  }
  for (const NodeSurvey& survey : surveys) {
    if (!is_open || survey.fence.id != newest.fence.id) continue;
    next.forks.insert(survey.fence.forks.begin(), survey.fence.forks.end());
  }
  const uint64_t fresh = (number_of(newest.fence.id) + 1) << kRandomBits | random >> (64 - kRandomBits);
  next.id = is_open && newest.fence.survivors == next.survivors ? newest.fence.id : api::TimelineId(fresh);
  return next;
}

std::vector<std::string> find_tears(const ctrl::State& state, const std::map<GroupId, const ReplicaSurvey*>& leaders,
                                    const std::set<GroupId>& forked) {
  std::vector<std::string> tears;
  for (const auto& [id, leader] : leaders) tears.push_back(tear_of_group(state, id, *leader));
  const auto leader_of = [&](GroupId id) { return leaders.contains(id) ? leaders.at(id) : nullptr; };
  for (const auto& [id, plan] : state.plans) {
    for (const ctrl::Step& step : plan.steps) {
      const auto* move = std::get_if<ctrl::MoveShard>(&step.task);
      if (move == nullptr || !plan.active() || step.phase != ctrl::StepPhase::kSettling) continue;
      tears.push_back(
          tear_of_hand_over(state, step, leader_of(move->from), leader_of(move->to), forked.contains(move->from)));
    }
  }
  std::erase(tears, "");
  return tears;
}

}  // namespace flux::node
