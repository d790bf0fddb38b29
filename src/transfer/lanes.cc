#include "transfer/lanes.h"

#include <algorithm>
#include <set>

#include "api/command_scope.h"
#include "api/request_codec.h"
#include "api/slot.h"

namespace flux::transfer {
namespace {

using KeyInDatabase = std::pair<uint64_t, std::string_view>;

Result<std::vector<KeyInDatabase>> key_views_of(const Translated& write) {
  std::vector<api::Command> commands;
  FLUX_RETURN_IF_ERROR(api::decode_commands(write.request, commands));
  std::vector<KeyInDatabase> keys;
  for (const api::Command& command : commands) {
    const api::CommandScope scope = api::scope_of(command);
    for (const api::KeyAccess& each : scope.keys()) keys.emplace_back(write.database, each.key);
  }
  return keys;
}

GroupId group_of(const ctrl::Keyspace& keyspace, std::string_view key) {
  const bool is_hashed = keyspace.kind == api::KeyspaceKind::kHash;
  return keyspace.lookup(is_hashed ? api::slot_start(api::slot_of(key).value()) : std::string(key)).group;
}

}  // namespace

Status sort_into_lanes(std::vector<Translated>& writes, const ctrl::Config& config, const DatabaseMap& databases) {
  std::vector<std::optional<KeyInDatabase>> lone_keys;
  std::set<KeyInDatabase> shared;
  for (const Translated& write : writes) {
    FLUX_TRY(const std::vector<KeyInDatabase> keys,
             config.groups.size() > 1 ? key_views_of(write) : std::vector<KeyInDatabase>());
    lone_keys.push_back(keys.size() == 1 ? std::optional(keys.front()) : std::nullopt);
    if (keys.size() > 1) shared.insert(keys.begin(), keys.end());
  }
  std::map<std::pair<uint64_t, GroupId>, std::vector<Translated*>> lanes;
  for (size_t i = 0; i < writes.size(); ++i) {
    const bool is_alone = lone_keys[i] && !shared.contains(*lone_keys[i]);
    const ctrl::Keyspace* const keyspace =
        is_alone ? config.keyspace(*databases.keyspace_of(writes[i].database)) : nullptr;
    writes[i].lane = keyspace != nullptr ? group_of(*keyspace, lone_keys[i]->second) : kNoGroup;
    lanes[{writes[i].database, writes[i].lane}].push_back(&writes[i]);
  }
  std::vector<Translated> sorted;
  for (const auto& [name, lane] : lanes) {
    for (Translated* const write : lane) sorted.push_back(std::move(*write));
  }
  writes = std::move(sorted);
  return {};
}

size_t first_lane_of(std::span<const Translated> writes) {
  const auto is_other = [&](const Translated& each) {
    return each.database != writes.front().database || each.lane != writes.front().lane;
  };
  return static_cast<size_t>(std::ranges::find_if(writes, is_other) - writes.begin());
}

}  // namespace flux::transfer
