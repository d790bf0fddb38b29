// Commands about keyspaces and the bounds of their shards. None of them moves data.
#include <algorithm>

#include "api/slot.h"
#include "api/system_keys.h"
#include "ctrl/transition.h"

namespace flux::ctrl {
namespace {

Status check_untouched(Transition& transition, const Shard& shard) {
  FLUX_RETURN_IF_ERROR(transition.check_unplanned(fmt::format("shard {}", shard.id),
                                                  [&](const Step& step) { return step.moves(shard.id); }));
  return transition.check_settled(shard.group);
}

Result<std::vector<std::string>> starts_of(const CreateKeyspace& command) {
  if (command.kind == KeyspaceKind::kHash) {
    if (command.slot_ranges == 0 || command.slot_ranges > api::kSlotCount || !command.split_at.empty()) {
      return refuse(ErrorCode::kInvalidArgument, "a hash keyspace begins with 1 to {} shards", api::kSlotCount);
    }
    return equal_slot_ranges(command.slot_ranges);
  }
  if (command.slot_ranges != 0) return refuse(ErrorCode::kInvalidArgument, "a range keyspace has no slots");
  std::vector<std::string> starts{""};
  starts.insert(starts.end(), command.split_at.begin(), command.split_at.end());
  return starts;
}

// The name must be safe to print in commands and lists.
Status check_name(std::string_view name) {
  const auto allowed = [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '.' || c == '_' ||
           c == '-';
  };
  if (name.empty() || name.size() > kNameBytesMax || !std::all_of(name.begin(), name.end(), allowed)) {
    return refuse(ErrorCode::kInvalidArgument,
                  "a name has 1 to {} characters: letters, digits, dots, underscores and hyphens", kNameBytesMax);
  }
  return {};
}

// A store is one key, so it has one shard.
Status check_reserved(const CreateKeyspace& command) {
  FLUX_RETURN_IF_ERROR(check_name(std::string_view(command.name).substr(api::kReservedPrefix.size())));
  if (command.kind == KeyspaceKind::kRange && command.split_at.empty() && command.name.size() <= kNameBytesMax)
    return {};
  return refuse(ErrorCode::kInvalidArgument, "the keyspace of an etcd store is of the kind range, and has one shard");
}

// Builds the keyspace; its shards have no owners yet.
Result<Keyspace> make_keyspace(const Transition& transition, const CreateKeyspace& command, KeyspaceId id,
                               ShardId first) {
  const bool is_reserved = api::is_reserved(command.name) && transition.rules() >= kVersion3;
  FLUX_RETURN_IF_ERROR(is_reserved ? check_reserved(command) : check_name(command.name));
  if (transition.config().keyspace(command.name)) {
    return refuse(ErrorCode::kAlreadyExists, "there is a keyspace {}", command.name);
  }
  if (command.replication == 0 || command.replication > kReplicasMax) {
    return refuse(ErrorCode::kInvalidArgument, "the replication must be from 1 to {}", kReplicasMax);
  }
  FLUX_TRY(std::vector<std::string> starts, starts_of(command));
  if (transition.config().keyspaces.size() >= kKeyspacesMax || id > api::kKeyspaceIdMax ||
      transition.config().shard_count() + starts.size() > kShardsMax) {
    return refuse(ErrorCode::kTooLarge, "too many keyspaces or shards");
  }
  Keyspace keyspace{.id = id, .name = command.name, .kind = command.kind, .replication = command.replication};
  for (std::string& start : starts) {
    keyspace.shards.push_back({.id = first + keyspace.shards.size(), .start = std::move(start)});
  }
  FLUX_RETURN_IF_ERROR(keyspace.validate());
  return keyspace;
}

// The groups that own shards of the keyspace or are the destination of a planned move.
std::set<GroupId> holders(const State& state, const Keyspace& keyspace) {
  std::set<GroupId> groups;
  std::set<ShardId> shards;
  for (const Shard& shard : keyspace.shards) groups.insert(shard.group), shards.insert(shard.id);
  for (const auto& [id, plan] : state.plans) {
    if (!plan.active()) continue;
    for (const Step& step : plan.steps) {
      const auto* move = std::get_if<MoveShard>(&step.task);
      if (move && State::is_open(plan, step) && shards.contains(move->shard)) groups.insert(move->to);
    }
  }
  return groups;
}

// The number of voters that each group needs for its keyspaces.
std::map<GroupId, uint32_t> wanted_voters(const State& state, const Config& config) {
  std::map<GroupId, uint32_t> wanted;
  for (const auto& [id, keyspace] : config.keyspaces) {
    for (const GroupId group : holders(state, keyspace)) {
      wanted[group] = std::max(wanted[group], keyspace.replication);
    }
  }
  return wanted;
}

// Returns the changes that bring the group to `wanted` voters. `planned` collects the choices, so that those for
// several groups spread.
Result<std::vector<Task>> replica_changes(Config& planned, const State& state, Group& group, uint32_t wanted,
                                          ClusterVersion rules) {
  const std::set<NodeId>& silent = state.silent;
  std::vector<Task> tasks;
  std::set<NodeId> members = group.voters;
  members.insert(group.learners.begin(), group.learners.end());
  const size_t more = wanted > group.voters.size() ? wanted - group.voters.size() : 0;
  const std::vector<NodeId> chosen =
      choose_nodes(planned, more, members, silent, state.topology, future_voters(state.topology, group));
  if (chosen.size() < more) {
    return refuse(ErrorCode::kPrecondition,
                  "group {} needs {} more nodes, but only {} of the nodes that answer can take a replica", group.id,
                  more, chosen.size());
  }
  for (const NodeId node : chosen) {
    tasks.emplace_back(ChangeReplica{.group = group.id, .add = node});
    group.learners.insert(node);
  }
  const size_t surplus = group.voters.size() > wanted ? group.voters.size() - wanted : 0;
  std::vector<NodeId> leaving;
  // Silent ones leave first. Otherwise the group might have no quorum afterwards.
  for (const bool is_silent : {true, false}) {
    for (auto node = group.voters.rbegin(); node != group.voters.rend(); ++node) {
      const bool counts_as_silent = rules > kVersion0 && silent.contains(*node);
      if (counts_as_silent == is_silent && (is_silent || *node != group.leader)) leaving.push_back(*node);
    }
  }
  std::set<NodeId> staying = group.voters;
  for (size_t i = 0; i < surplus; ++i) {
    // Without sites all have the same crowding, and the first one leaves.
    const auto next = std::ranges::max_element(leaving, {}, [&](NodeId node) {
      return std::pair(rules > kVersion0 && silent.contains(node), crowding_of(state.topology, node, staying));
    });
    tasks.emplace_back(ChangeReplica{.group = group.id, .remove = *next});
    staying.erase(*next);
    leaving.erase(next);
  }
  return tasks;
}

}  // namespace

Status on(Transition& transition, const Split& command) {
  const auto [keyspace, shard] = transition.config().place(command.shard);
  if (!shard) return refuse(ErrorCode::kNotFound, "there is no shard {}", command.shard);
  FLUX_RETURN_IF_ERROR(api::check_not_reserved(keyspace->name));
  FLUX_RETURN_IF_ERROR(keyspace->check_boundary(command.at));
  const auto at = static_cast<size_t>(shard - keyspace->shards.data());
  const std::string_view end = keyspace->end_of(at);
  if (command.at <= shard->start || (!end.empty() && command.at >= end)) {
    return refuse(ErrorCode::kInvalidArgument, "the boundary is not within shard {}", command.shard);
  }
  if (transition.config().shard_count() >= kShardsMax) return refuse(ErrorCode::kTooLarge, "too many shards");
  FLUX_RETURN_IF_ERROR(check_untouched(transition, *shard));
  const Shard right{.id = ++transition.state().last_shard, .start = command.at, .group = shard->group};
  const auto pin = transition.state().pins.find(command.shard);
  if (pin != transition.state().pins.end()) transition.state().pins[right.id] = pin->second;
  std::vector<Shard>& shards = transition.draft().keyspaces[keyspace->id].shards;
  shards.insert(shards.begin() + static_cast<ptrdiff_t>(at) + 1, right);
  transition.changes(right.group);
  return {};
}

Status on(Transition& transition, const Merge& command) {
  const auto [keyspace, left] = transition.config().place(command.left);
  if (!left) return refuse(ErrorCode::kNotFound, "there is no shard {}", command.left);
  const auto at = static_cast<size_t>(left - keyspace->shards.data());
  if (at + 1 == keyspace->shards.size() || keyspace->shards[at + 1].id != command.right) {
    return refuse(ErrorCode::kInvalidArgument, "shard {} does not follow shard {}", command.right, command.left);
  }
  const Shard& right = keyspace->shards[at + 1];
  if (left->group != right.group) {
    return refuse(ErrorCode::kPrecondition, "shard {} belongs to group {}, shard {} to group {}", command.left,
                  left->group, command.right, right.group);
  }
  FLUX_RETURN_IF_ERROR(check_untouched(transition, *left));
  FLUX_RETURN_IF_ERROR(check_untouched(transition, right));
  transition.changes(left->group);
  transition.state().pins.erase(command.right);
  std::vector<Shard>& shards = transition.draft().keyspaces[keyspace->id].shards;
  shards.erase(shards.begin() + static_cast<ptrdiff_t>(at) + 1);
  return {};
}

Status on(Transition& transition, const CreateKeyspace& command) {
  State& state = transition.state();
  const KeyspaceId id = state.last_keyspace + 1;
  FLUX_TRY(Keyspace keyspace, make_keyspace(transition, command, id, state.last_shard + 1));
  FLUX_TRY(const std::vector<GroupId> owners, first_owners(state, keyspace));
  const std::set<GroupId> touched(owners.begin(), owners.end());
  for (const GroupId group : touched) FLUX_RETURN_IF_ERROR(transition.check_settled(group));
  for (size_t at = 0; at < owners.size(); ++at) keyspace.shards[at].group = owners[at];
  for (const GroupId group : touched) transition.changes(group);
  state.last_keyspace = id;
  state.last_shard = keyspace.shards.back().id;
  transition.draft().keyspaces[id] = std::move(keyspace);
  return {};
}

Status on(Transition& transition, const DropKeyspace& command) {
  const Keyspace* keyspace = transition.config().keyspace(command.name);
  if (!keyspace) return refuse(ErrorCode::kNotFound, "there is no keyspace {}", command.name);
  std::set<ShardId> shards;
  std::set<GroupId> owners;
  for (const Shard& shard : keyspace->shards) shards.insert(shard.id), owners.insert(shard.group);
  FLUX_RETURN_IF_ERROR(transition.check_unplanned("keyspace " + command.name, [&](const Step& step) {
    const auto* move = std::get_if<MoveShard>(&step.task);
    return move && shards.contains(move->shard);
  }));
  for (const GroupId group : owners) FLUX_RETURN_IF_ERROR(transition.check_settled(group));
  for (const GroupId group : owners) transition.changes(group);
  std::erase_if(transition.state().pins, [&](const auto& pin) { return shards.contains(pin.first); });
  transition.state().feeds.erase(keyspace->id);
  transition.state().eviction.erase(keyspace->id);
  transition.state().quotas.erase(keyspace->id);
  transition.state().upkeep.import_steps += transition.state().upkeep.imports.erase(keyspace->id);
  std::erase_if(transition.state().indexes, [&](const auto& each) { return each.second.keyspace.id == keyspace->id; });
  transition.draft().keyspaces.erase(KeyspaceId(keyspace->id));
  return {};
}

Status on(Transition& transition, const SetFeed& command) {
  const Keyspace* keyspace = transition.config().keyspace(command.keyspace);
  if (!keyspace) return refuse(ErrorCode::kNotFound, "there is no keyspace {}", command.keyspace);
  FLUX_RETURN_IF_ERROR(api::check_not_reserved(keyspace->name));
  if (!command.limits) {
    transition.state().feeds.erase(keyspace->id);
    return {};
  }
  if (command.limits->bytes_max < api::kFeedBytesMin || command.limits->age_max_ms < api::kFeedAgeMinMs) {
    return refuse(ErrorCode::kInvalidArgument, "a feed needs at least {} bytes and {} ms", api::kFeedBytesMin,
                  api::kFeedAgeMinMs);
  }
  transition.state().feeds[keyspace->id] = *command.limits;
  return {};
}

Status on(Transition& transition, const SetEviction& command) {
  const Keyspace* keyspace = transition.config().keyspace(command.keyspace);
  if (!keyspace) return refuse(ErrorCode::kNotFound, "there is no keyspace {}", command.keyspace);
  FLUX_RETURN_IF_ERROR(api::check_not_reserved(keyspace->name));
  api::EvictionPolicies& policies = transition.state().eviction;
  policies.erase(keyspace->id);
  if (command.policy != api::EvictionPolicy::kNoEviction) policies.emplace(keyspace->id, command.policy);
  return {};
}

Status on(Transition& transition, const CreateIndex& command) {
  const Keyspace* keyspace = transition.config().keyspace(command.keyspace);
  if (!keyspace) return refuse(ErrorCode::kNotFound, "there is no keyspace {}", command.keyspace);
  FLUX_RETURN_IF_ERROR(api::check_not_reserved(keyspace->name));
  api::IndexDefinition index = command.index;
  index.keyspace = keyspace->ref();
  FLUX_RETURN_IF_ERROR(index.check());
  api::IndexDefinitions& indexes = transition.state().indexes;
  for (const auto& [id, other] : indexes) {
    if (other == index) return {};
    if (other.keyspace == index.keyspace && other.name == index.name)
      return refuse(ErrorCode::kAlreadyExists, "there is an index {} already", index.name);
  }
  if (indexes.size() >= api::kIndexesMax)
    return refuse(ErrorCode::kTooLarge, "a cluster may have {} indexes", api::kIndexesMax);
  if (index.id == 0 || !indexes.try_emplace(index.id, index).second)
    return refuse(ErrorCode::kUnavailable, "the id {} of the index is not free; try again", index.id);
  return {};
}

Status on(Transition& transition, const DropIndex& command) {
  transition.state().indexes.erase(command.id);
  return {};
}

Status on(Transition& transition, const ConfirmIndex& command) {
  const auto found = transition.state().indexes.find(command.id);
  if (found == transition.state().indexes.end()) return refuse(ErrorCode::kNotFound, "the index was dropped");
  found->second.is_unchecked = false;
  return {};
}

Status on(Transition& transition, const SetReplication& command) {
  const Keyspace* keyspace = transition.config().keyspace(command.keyspace);
  if (!keyspace) return refuse(ErrorCode::kNotFound, "there is no keyspace {}", command.keyspace);
  if (command.replication == 0 || command.replication > kReplicasMax) {
    return refuse(ErrorCode::kInvalidArgument, "the replication must be from 1 to {}", kReplicasMax);
  }
  FLUX_RETURN_IF_ERROR(transition.check_no_switchover());
  transition.draft().keyspaces[keyspace->id].replication = command.replication;
  const std::map<GroupId, uint32_t> wanted = wanted_voters(transition.state(), transition.config());
  Config planned = transition.config();
  std::vector<Task> tasks;
  for (const GroupId id : holders(transition.state(), *keyspace)) {
    FLUX_RETURN_IF_ERROR(transition.check_unplanned(fmt::format("group {}", id), [&](const Step& step) {
      return std::holds_alternative<ChangeReplica>(step.task) && step.touches(id);
    }));
    FLUX_TRY(const std::vector<Task> changes,
             replica_changes(planned, transition.state(), planned.groups[id], wanted.at(id), transition.rules()));
    tasks.insert(tasks.end(), changes.begin(), changes.end());
  }
  // Repeating the command makes up for an earlier plan that was cancelled.
  if (command.replication == keyspace->replication && tasks.empty()) {
    return refuse(ErrorCode::kAlreadyExists, "the replication of {} is {} already", command.keyspace,
                  command.replication);
  }
  FLUX_RETURN_IF_ERROR(transition.check_room_for_plan());
  if (!tasks.empty()) transition.begin(PlanKind::kReplicate, tasks);
  return {};
}

}  // namespace flux::ctrl
