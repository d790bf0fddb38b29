#include "node/control/recovery_plan.h"

#include <fmt/core.h>

#include <algorithm>
#include <optional>
#include <utility>

namespace flux::node {
namespace {

using kv::ShardState;

constexpr int kRandomBits = Fence::kRandomBits;
constexpr auto number_of = Fence::number_of;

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

size_t count_surviving(const SurvivingReplicas& replicas, const std::set<NodeId>& nodes) {
  return static_cast<size_t>(std::ranges::count_if(nodes, [&](NodeId id) { return replicas.contains(id); }));
}

bool can_obey(const SurvivingReplicas& replicas, const RuleSurvey& rule) {
  if (rule.mode == ReplicationMode::kAsync && rule.fence_after_ms == 0) return true;
  return count_surviving(replicas, rule.standbys) >= (rule.mode == ReplicationMode::kFull ? rule.standbys.size() : 1);
}

bool has_standbys(const SurvivingReplicas& replicas, const ReplicaSurvey& replica) {
  return replica.possible.empty() || (can_obey(replicas, replica.possible.back().rule) &&
                                      can_obey(replicas, replica.possible.back().outgoing_rule));
}

// What a leader with this membership can do without the survivors. It could get another membership only with one of
// them.
api::Verdict verdict_on(const SurvivingReplicas& replicas, const MembershipSurvey& membership) {
  const RuleSurvey& rule = membership.rule;
  if (2 * count_surviving(replicas, membership.voters) > membership.voters.size()) return api::Verdict::kNoLoss;
  const size_t surviving = count_surviving(replicas, rule.standbys);
  if (surviving < (rule.mode == ReplicationMode::kFull ? 1 : rule.standbys.size())) return api::Verdict::kUnfenced;
  if (rule.mode != ReplicationMode::kAsync) return api::Verdict::kNoLoss;
  return rule.fence_after_ms != 0 ? api::Verdict::kFenced : api::Verdict::kUnfenced;
}

std::optional<ShardState> state_of(const ReplicaSurvey& replica, ShardId shard) {
  const auto found = replica.shards.find(shard);
  return found == replica.shards.end() ? std::nullopt : std::optional(found->second.state);
}

// Whether a group that has only applied an old configuration can apply the newest one. It can make, split, merge and
// drop shards by itself, but no shard may have come to it or left it in a configuration that it has settled. A later
// hand-over is still open, and tear_of_hand_over() judges it.
bool can_catch_up(const ctrl::State& state, GroupId id, ConfigNum applied) {
  const Result<ctrl::Config> config = state.history.query(applied);
  if (!config.ok()) return false;
  std::map<ShardId, GroupId> owners;
  for (const auto& [keyspace_id, keyspace] : config->keyspaces) {
    for (const ctrl::Shard& shard : keyspace.shards) owners[shard.id] = shard.group;
  }
  for (ConfigNum num = applied + 1; num <= state.progress_of(id).settled; ++num) {
    const ctrl::ConfigDelta delta = state.history.change_to(num);
    for (const ctrl::KeyspaceDelta& keyspace : delta.keyspaces) {
      for (const ctrl::Shard& shard : keyspace.put) {
        const GroupId before = std::exchange(owners.try_emplace(shard.id, shard.group).first->second, shard.group);
        if (before != shard.group && (before == id || shard.group == id)) return false;
      }
    }
  }
  return true;
}

// Joins the ranges that touch each other.
std::vector<api::KeyRange> joined(std::vector<api::KeyRange> ranges) {
  std::ranges::sort(ranges, {}, &api::KeyRange::start);
  std::vector<api::KeyRange> all;
  for (api::KeyRange& range : ranges) {
    if (!all.empty() && all.back().end == range.start) {
      all.back().end = std::move(range.end);
    } else {
      all.push_back(std::move(range));
    }
  }
  return all;
}

// `info` describes a shard.
bool is_in_known_keyspace(const ctrl::State& state, const auto& info) {
  return std::ranges::any_of(state.config().keyspaces, [&](const auto& each) {
    const api::KeyRange range = api::keyspace_range(each.second.ref());
    return (info.end.empty() || range.start < info.end) && (range.end.empty() || info.start < range.end);
  });
}

// Each of these returns why the group or the move is torn; empty if it is not.
std::string tear_of_group(const ctrl::State& state, GroupId id, const ReplicaSurvey& leader) {
  const ctrl::GroupProgress& progress = state.progress_of(id);
  if (leader.config_num > progress.changed) {
    return fmt::format("group {} has applied configuration {}, which the controller has lost", id, leader.config_num);
  }
  if (leader.config_num < progress.settled) {
    // A staged copy keeps no group from applying a configuration.
    const auto is_moving = [](const auto& each) {
      const ShardState found = each.second.state;
      return found != ShardState::kServing && found != ShardState::kErasing && found != ShardState::kStaged;
    };
    if (std::ranges::none_of(leader.shards, is_moving) && can_catch_up(state, id, leader.config_num)) return {};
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
                              const ReplicaSurvey* destination, bool is_source_forked, bool is_failover) {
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
  if (is_failover && has_confirmed) return "";
  if (source->config_num < step.handed_over) {
    // A copy that was begun after the freeze has no place in a migration log, so nothing makes it start over.
    const auto starts_over = [](const kv::MoveCursor& at) {
      return at.log_epoch != Version() || at == kv::MoveCursor();
    };
    if (is_failover && copy && (copy == ShardState::kGcing || starts_over(destination->shards.at(move.shard).cursor))) {
      return "";
    }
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
           has_quorum(replica, grants) && has_standbys(replicas, replica);
  });
}

// A log with a higher last term may lack a committed entry (Raft paper, Figure 8).
NodeId choose_log(const SurvivingReplicas& replicas, const std::set<NodeId>& preferred) {
  FLUX_CHECK(!replicas.empty());
  auto chosen = std::ranges::max_element(replicas, {}, [](const auto& each) { return each.second->commit.index; });
  const EntryId committed = chosen->second->commit;
  for (auto each = replicas.begin(); each != replicas.end(); ++each) {
    const ReplicaSurvey& replica = *each->second;
    if (has_committed_entry(replica, committed) && is_newer(replica.last, chosen->second->last)) chosen = each;
  }
  for (const NodeId id : preferred) {
    if (replicas.contains(id) && replicas.at(id)->last == chosen->second->last) return id;
  }
  return chosen->first;
}

api::Fork fork_at(const SurvivingReplicas& replicas, GroupId group, NodeId chosen) {
  const ReplicaSurvey& kept = *replicas.at(chosen);
  api::Fork fork{.group = group, .last = kept.last, .time = kept.newest_write, .node = chosen};
  if (!kept.possible.empty()) fork.verdict = api::Verdict::kNoLoss;
  uint64_t wait_ms = kept.lease_ms;
  for (const MembershipSurvey& membership : kept.possible) {
    const api::Verdict verdict = verdict_on(replicas, membership);
    fork.verdict = std::max(fork.verdict, verdict);
    if (verdict == api::Verdict::kFenced) wait_ms = std::max(wait_ms, membership.rule.fence_after_ms);
  }
  // The clock of the old leader may be slow, and that of the tool fast.
  if (fork.verdict != api::Verdict::kUnfenced) fork.wait_ms = wait_ms + wait_ms * 2 * kept.drift_ppm / 1'000'000 + 1;
  for (const auto& [id, replica] : replicas) {
    fork.last_contact = std::max(fork.last_contact, replica->last_contact);
    if (replica->leader_commit > kept.last.index)
      fork.missing = std::max(fork.missing, replica->leader_commit - kept.last.index);
  }
  // A committed entry that no survivor has shows that the mode was forced.
  if (fork.missing > 0 && fork.verdict == api::Verdict::kNoLoss) fork.verdict = api::Verdict::kUnfenced;
  return fork;
}

NodeId settled_leader(const SurvivingReplicas& replicas) {
  for (const auto& [id, replica] : replicas) {
    if (!replica->is_leading || !has_quorum(*replica, [&](NodeId voter) { return replicas.contains(voter); })) continue;
    if (!has_standbys(replicas, *replica)) continue;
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

bool can_be_overtaken(const ctrl::State& state, GroupId id, const ReplicaSurvey& leader) {
  if (state.version < kVersion4 || leader.config_num <= state.progress_of(id).changed) return false;
  const auto hands_over = [id](const ctrl::Step& step) {
    return step.phase == ctrl::StepPhase::kSettling && step.touches(id);
  };
  for (const auto& [plan_id, plan] : state.plans) {
    if (plan.active() && std::ranges::any_of(plan.steps, hands_over)) return false;
  }
  std::vector<api::KeyRange> expected, served;
  for (const auto& [keyspace_id, keyspace] : state.config().keyspaces) {
    for (size_t at = 0; at < keyspace.shards.size(); ++at) {
      if (keyspace.shards[at].group == id) expected.push_back(keyspace.encoded_range(at));
    }
  }
  for (const auto& [shard, info] : leader.shards) {
    if (info.state == ShardState::kStaged || info.state == ShardState::kErasing) continue;
    if (info.state != ShardState::kServing) return false;
    if (is_in_known_keyspace(state, info)) served.push_back({info.start, info.end});
  }
  return joined(std::move(served)) == joined(std::move(expected));
}

bool serves_unknown_keyspace(const ctrl::State& state, const ReplicaSurvey& leader) {
  return std::ranges::any_of(leader.shards, [&](const auto& each) {
    return each.second.state == ShardState::kServing && !is_in_known_keyspace(state, each.second);
  });
}

std::vector<std::string> find_tears(const ctrl::State& state, const std::map<GroupId, const ReplicaSurvey*>& leaders,
                                    const std::set<GroupId>& forked, bool is_failover) {
  std::vector<std::string> tears;
  for (const auto& [id, leader] : leaders) tears.push_back(tear_of_group(state, id, *leader));
  const auto leader_of = [&](GroupId id) { return leaders.contains(id) ? leaders.at(id) : nullptr; };
  for (const auto& [id, plan] : state.plans) {
    for (const ctrl::Step& step : plan.steps) {
      const auto* move = std::get_if<ctrl::MoveShard>(&step.task);
      if (move == nullptr || !plan.active() || step.phase != ctrl::StepPhase::kSettling) continue;
      tears.push_back(tear_of_hand_over(state, step, leader_of(move->from), leader_of(move->to),
                                        forked.contains(move->from), is_failover));
    }
  }
  std::erase(tears, "");
  return tears;
}

}  // namespace flux::node
