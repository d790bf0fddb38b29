#include "ctrl/state.h"

#include <fmt/core.h>

#include <algorithm>

#include "api/limits.h"
#include "base/format_versions.h"

namespace flux::ctrl {
namespace {

constexpr uint8_t kFormatWithUsers = 2;
constexpr uint8_t kFormatWithFeeds = 3;    // and perhaps users
constexpr uint8_t kFormatWithVersion = 4;  // and perhaps users and feeds
constexpr uint8_t kFormatWithUpkeep = 5;   // and all of the above
constexpr uint8_t kFormatWithTopology = 6;
constexpr uint8_t kFormatWithIndexes = 7;
constexpr uint8_t kFormatWithEviction = 8;
constexpr uint8_t kFormatWithKeptConfigs = 9;  // and with the indexes of cluster version 3
constexpr uint8_t kFormatWithQuotas = 10;      // and settings
static_assert(has_version(Numbering::kControllerState, kFormatWithQuotas));

// The lowest format that can hold the state, so that nodes of older versions can read it for as long as possible.
uint8_t format_of(const State& state) {
  if (!state.quotas.empty() || state.settings != api::StoredSettings()) return kFormatWithQuotas;
  const auto is_newer = [](const auto& each) { return each.second.version_needed() > kVersion2; };
  if (!state.kept_configs.empty() || std::ranges::any_of(state.indexes, is_newer)) return kFormatWithKeptConfigs;
  if (!state.eviction.empty()) return kFormatWithEviction;
  if (!state.indexes.empty()) return kFormatWithIndexes;
  if (state.topology != api::Topology()) return kFormatWithTopology;
  if (state.upkeep != api::Upkeep()) return kFormatWithUpkeep;
  if (state.version > kVersion1) return kFormatWithVersion;
  if (!state.feeds.empty()) return kFormatWithFeeds;
  return state.users.revision != 0 ? kFormatWithUsers : kFormat;
}

void state_fields(uint8_t format, auto& state, auto& io) {
  io(state);
  if (format >= kFormatWithUsers) io(state.users);
  if (format >= kFormatWithFeeds) io(state.feeds);
  if (format >= kFormatWithVersion) io(state.version);
  if (format >= kFormatWithUpkeep) io(state.upkeep);
  if (format >= kFormatWithTopology) io(state.topology);
  if (format >= kFormatWithIndexes) io(state.indexes);
  if (format >= kFormatWithEviction) io(state.eviction);
  if (format >= kFormatWithKeptConfigs) io(state.kept_configs);
  if (format >= kFormatWithQuotas) io(state.quotas, state.settings);
}

Status corrupt(std::string what) { return {ErrorCode::kCorruption, "controller state: " + std::move(what)}; }

std::map<ShardId, GroupId> owners_in(const Config& config) {
  std::map<ShardId, GroupId> owners;
  for (const auto& [id, keyspace] : config.keyspaces) {
    for (const Shard& shard : keyspace.shards) owners[shard.id] = shard.group;
  }
  return owners;
}

// Whether an open step refers to groups, shards and nodes that exist, is in a phase that its kind has, and its shard is
// in the group that the phase implies.
bool makes_sense(const Config& config, const std::map<ShardId, GroupId>& owners, const Step& step) {
  if (const auto* move = std::get_if<MoveShard>(&step.task)) {
    const Group* from = config.group(move->from);
    const Group* to = config.group(move->to);
    const auto owner = owners.find(move->shard);
    const bool handed_over = step.phase == StepPhase::kSettling;
    return from && from->alive() && to && to->alive() && owner != owners.end() && step.phase != StepPhase::kUndoing &&
           owner->second == (handed_over ? move->to : move->from);
  }
  if (const auto* exchange = std::get_if<SwitchVoters>(&step.task)) {
    const Group* group = config.group(exchange->group);
    return (exchange->group == kControlGroup || (group && group->alive())) && !exchange->voters.empty() &&
           step.phase != StepPhase::kUndoing &&
           std::ranges::all_of(exchange->voters, [&](NodeId id) { return config.node(id) != nullptr; });
  }
  const auto& change = std::get<ChangeReplica>(step.task);
  const Group* group = config.group(change.group);
  const auto exists = [&](NodeId id) { return id == kNobody || config.node(id); };
  return group && group->alive() && exists(change.add) && exists(change.remove) && step.phase != StepPhase::kReady &&
         step.phase != StepPhase::kSettling;
}

Status check_plans(const State& state, const std::map<ShardId, GroupId>& owners) {
  for (const auto& [id, plan] : state.plans) {
    if (id == PlanId() || plan.id != id || id > state.last_plan) return corrupt("a plan has a wrong id");
    for (const GroupId group : plan.groups) {
      const Group* found = state.config().group(group);
      if (!found || (plan.active() && !found->alive())) return corrupt("a plan refers to a group that does not exist");
    }
    if (plan.node != kNobody && !state.config().node(plan.node))
      return corrupt("a plan refers to a node that does not exist");
    if (!plan.active()) continue;
    for (const Step& step : plan.steps) {
      if (std::holds_alternative<SwitchVoters>(step.task) != (plan.kind == PlanKind::kPromote)) {
        return corrupt(fmt::format("plan {} has a step of another kind", id));
      }
      if (State::is_open(plan, step) && !makes_sense(state.config(), owners, step)) {
        return corrupt(fmt::format("plan {} has a step that does not match the configuration", id));
      }
    }
  }
  return {};
}

Status check_users(const api::Users& users) {
  for (const auto& [name, record] : users.records) {
    if (record.created == 0 || record.created > users.revision) return corrupt("a user is newer than the last change");
  }
  return users.records.size() > api::kUsersMax ? corrupt("too many users") : Status();
}

Status check_topology(const Config& config, const api::Topology& topology) {
  const auto is_present = [&](NodeId id) { return config.node(id) && config.node(id)->state != NodeState::kRemoved; };
  for (const auto& [id, role] : topology.roles) {
    if (!is_present(id) || role == api::NodeRole::kVoter) return corrupt("the role of a node that does not exist");
  }
  for (const auto& [id, site] : topology.sites) {
    if (!is_present(id) || !site.validate().ok()) return corrupt("a site is malformed, or its node does not exist");
  }
  for (const auto& [id, nodes] : topology.copies) {
    if (!std::ranges::all_of(nodes, is_present)) return corrupt("a copy on a node that does not exist");
  }
  const bool is_in_range = topology.standby_copies >= 1 && topology.standby_copies <= kReplicasMax &&
                           topology.fence_after_ms <= api::kFenceAfterMaxMs;
  return is_in_range ? Status() : corrupt("a setting of the standbys is out of range");
}

Status check(const State& state) {
  const Config& config = state.config();
  const std::map<ShardId, GroupId> owners = owners_in(config);
  size_t alive = 0;
  for (const auto& [id, group] : config.groups) {
    if (!group.alive()) continue;
    ++alive;
    if (!state.progress.contains(id)) return corrupt(fmt::format("the progress of group {} is missing", id));
  }
  if (alive != state.progress.size()) return corrupt("progress of a group that is gone");
  for (const auto& [id, progress] : state.progress) {
    if (progress.changed > config.num || progress.settled > config.num)
      return corrupt("the progress of a group is ahead of the newest configuration");
  }
  for (const auto& [shard, group] : state.pins) {
    if (!owners.contains(shard) || !config.group(group))
      return corrupt("a pin refers to a shard or group that does not exist");
  }
  for (const NodeId id : state.silent) {
    const Node* node = config.node(id);
    if (!node || node->state == NodeState::kRemoved) return corrupt("a silent node that does not exist");
  }
  if (!std::includes(state.silent.begin(), state.silent.end(), state.lost.begin(), state.lost.end())) {
    return corrupt("a lost node is not silent");
  }
  for (const uint32_t limit : {state.limits.moves_max, state.limits.moves_per_group_max, state.limits.changes_max}) {
    if (limit == 0 || limit > kPlanLimitMax) return corrupt("a plan limit is out of range");
  }
  for (const auto& [id, keyspace] : config.keyspaces) {
    if (id > state.last_keyspace) return corrupt("the id of a keyspace is above the last one given");
  }
  if (!owners.empty() && owners.rbegin()->first > state.last_shard)
    return corrupt("the id of a shard is above the last one given");
  FLUX_RETURN_IF_ERROR(check_users(state.users));
  for (const auto& [id, limits] : state.feeds) {
    if (!config.keyspace(id)) return corrupt("the feed of a keyspace that does not exist");
  }
  for (const auto& [id, quota] : state.quotas) {
    if (!config.keyspace(id)) return corrupt("the quota of a keyspace that does not exist");
  }
  for (const auto& [id, policy] : state.eviction) {
    if (!config.keyspace(id) || policy == api::EvictionPolicy::kNoEviction)
      return corrupt("a policy of eviction is malformed");
  }
  for (const auto& [id, index] : state.indexes) {
    const Keyspace* const keyspace = config.keyspace(index.keyspace.id);
    if (id != index.id || keyspace == nullptr || keyspace->ref() != index.keyspace || !index.check().ok())
      return corrupt("an index is malformed");
  }
  if (state.upkeep.restore.has_value() != (state.upkeep.restore_steps % 2 == 1))
    return corrupt("a restore is miscounted");
  FLUX_RETURN_IF_ERROR(check_topology(config, state.topology));
  return check_plans(state, owners);
}

}  // namespace

const Plan* State::plan(PlanId id) const {
  const auto found = plans.find(id);
  return found == plans.end() ? nullptr : &found->second;
}

const GroupProgress& State::progress_of(GroupId group) const {
  const auto found = progress.find(group);
  FLUX_CHECK(found != progress.end(), "group {}", group);
  return found->second;
}

bool State::has_quorum(const Group& group) const {
  const auto heard =
      std::count_if(group.voters.begin(), group.voters.end(), [&](NodeId id) { return !silent.contains(id); });
  return static_cast<size_t>(heard) >= group.voters.size() / 2 + 1;
}

const Plan* State::switchover() const {
  for (const auto& [id, each] : plans) {
    if (each.kind == PlanKind::kPromote && each.active()) return &each;
  }
  return nullptr;
}

std::string encode_state(const State& state) {
  std::string out(1, static_cast<char>(format_of(state)));
  FieldWriter writer(out);
  state_fields(format_of(state), state, writer);
  return out;
}

Result<State> decode_state(std::string_view bytes) {
  Decoder decoder(bytes);
  const uint8_t format = decoder.u8();
  if (decoder.ok() && (format < kFormat || format > kFormatWithQuotas)) {
    return Status(ErrorCode::kUnsupported, fmt::format("controller state: format {} is not known", format));
  }
  State state;
  FieldReader reader(decoder);
  state_fields(format, state, reader);
  if (format != format_of(state)) decoder.fail();
  FLUX_RETURN_IF_ERROR(decoder.finish("controller state"));
  FLUX_RETURN_IF_ERROR(check_version_known(state.version));
  FLUX_RETURN_IF_ERROR(state.history.restore());
  FLUX_RETURN_IF_ERROR(check(state));
  return state;
}

}  // namespace flux::ctrl
