#include "kv/group_state.h"

#include "api/limits.h"
#include "types/byte_string.h"

namespace flux::kv {

using engine::Family;

GroupState::GroupState(GroupId of_group, engine::Engine& of_engine, const api::StateLimits& limits,
                       SystemStateMachine* controller, Sharding with_sharding)
    : group(of_group),
      sharding(with_sharding),
      engine(of_engine),
      system(controller),
      shards(limits.migration_log_records_max),
      indexes(engine),
      draft(engine, {&shards, &feeds, &watched, &indexes}),
      sessions(limits) {
  draft.follow_limits_of(stored_version);
}

Status GroupState::load() {
  draft.drop();
  has_unwritten = false;
  applied = {};
  last_version = {};
  next_deadline = WallMillis(0);  // unknown: the next due() determines it
  engine::PinnedValue value;
  FLUX_TRY(const bool exists, engine.get(Family::kMeta, kAppliedKey, value));
  if (exists) {
    FLUX_TRY(const Applied stored, decode_applied(value.view()));
    applied = stored.id;
    last_version = stored.last_version;
  }
  draft.erasures().forget_through(last_version);
  stored_version = kVersion1;
  FLUX_TRY(const std::optional<std::string> version, draft.get_raw(Family::kMeta, kClusterVersionKey));
  if (version) {
    FLUX_TRY(stored_version, read_fields<ClusterVersion>(*version, "the cluster version of a group"));
    FLUX_RETURN_IF_ERROR(check_version_known(stored_version));
  }
  own_clock = kNoOwnClock;
  FLUX_TRY(const std::optional<std::string> stored_own_clock, draft.get_raw(Family::kMeta, kOwnClockKey));
  if (stored_own_clock) {
    FLUX_TRY(own_clock, read_fields<WallMillis>(*stored_own_clock, "the clock of a group"));
  }
  epoch = {};
  FLUX_TRY(const std::optional<std::string> stored_epoch, draft.get_raw(Family::kMeta, kEpochKey));
  if (stored_epoch) {
    FLUX_TRY(epoch, read_fields<SetEpoch>(*stored_epoch, "the epoch of a group"));
  }
  if (system != nullptr) FLUX_RETURN_IF_ERROR(system->load(engine));
  if (sharded()) {
    FLUX_RETURN_IF_ERROR(shards.load(engine));
    FLUX_RETURN_IF_ERROR(feeds.load(engine));
    FLUX_RETURN_IF_ERROR(indexes.load());
  }
  return sessions.load(engine);
}

void GroupState::note_versions_ahead() {
  draft.put_raw(engine::Family::kMeta, kVersionsAheadKey, write_fields(wall_of(last_version)));
}

std::vector<std::pair<std::string, std::string>> GroupState::served_parts(std::string_view low,
                                                                          std::string_view high) const {
  std::vector<std::pair<std::string, std::string>> parts;
  if (!sharded()) parts.emplace_back(low, high);
  for (const ShardInfo& shard : shards.all()) {
    const std::string_view from = std::max(low, std::string_view(shard.start));
    const bool open = shard.end.empty() || (!high.empty() && high < shard.end);
    const std::string_view to = open ? high : std::string_view(shard.end);
    if (shard.served() && (to.empty() || from < to)) parts.emplace_back(from, to);
  }
  return parts;
}

index::Ranges GroupState::served_ranges(api::KeyspaceRef keyspace) const {
  const api::KeyRange all = api::keyspace_range(keyspace);
  std::vector<api::KeyRange> ranges;
  for (auto& [start, end] : served_parts(all.start, all.end)) ranges.push_back({std::move(start), std::move(end)});
  return index::unite(std::move(ranges));
}

index::Ranges GroupState::unbuilt_of(const IndexState& index) const {
  return index.unbuilt.empty() ? index::Ranges()
                               : index::intersect(index.unbuilt, served_ranges(index.definition.keyspace));
}

bool GroupState::is_locked(std::string_view low, std::string_view high) const {
  bool found = false;
  locks.for_each_holder(low, high, [&](const HeldLock&) { found = true; });
  return found;
}

Status GroupState::admit_unnamed(api::KeyspaceRef keyspace, std::string_view key) const {
  const std::string encoded = api::encoded_key(keyspace, key);
  const bool is_served = assumed_shards != nullptr ? assumed_shards->serves(encoded) : serves(encoded);
  if (is_served && locks.holder_of(encoded) == nullptr) return {};
  return {ErrorCode::kCrossShard, "a pattern names a key of another group"};
}

size_t GroupState::packed_string_bytes_max(KeyspaceId keyspace) const {
  const bool stays_whole = rules() < kVersion2 || (rules() < kVersion3 && has_feed(keyspace));
  return stays_whole ? api::kValueBytesMax : types::kPackedStringBytesMax;
}

Status GroupState::check_imports(const api::Command& command, api::KeyspaceCursor keyspaces, uint64_t client) const {
  const auto* const load = std::get_if<api::Load>(&command);
  if (load != nullptr && load->mode == api::Load::Mode::kImport) return {};
  const auto is_closed = [&](KeyspaceId keyspace) {
    const auto found = epoch.imports.find(keyspace);
    return found != epoch.imports.end() && found->second != api::import_of_client(client);
  };
  const api::CommandScope scope = api::scope_of(command);
  bool is_refused = false;
  // The key of these commands only finds a group.
  const bool changes_keys =
      !std::holds_alternative<api::Script>(command) && !std::holds_alternative<api::OpenSession>(command);
  for (size_t i = 0; changes_keys && i < scope.keys().size(); ++i) {
    is_refused = is_refused || (scope.keys()[i].access == api::Access::kWrite && is_closed(keyspaces.of_key(i).id));
  }
  for (const auto& [id, import] : epoch.imports) {
    if (scope.kind != api::CommandScope::Kind::kRange || !is_closed(id)) continue;
    for (const api::KeyspaceKind kind : {api::KeyspaceKind::kHash, api::KeyspaceKind::kRange}) {
      is_refused = is_refused || !api::within({id, kind}, scope.start, scope.end).empty();
    }
  }
  if (!is_refused) return {};
  return {ErrorCode::kPrecondition,
          "the keyspace takes no writes until its import has ended; see 'fluxctl import --status'"};
}

Status GroupState::check_imports(const api::DecodedRequest& request) const {
  for (const api::Command& command : request.commands) {
    FLUX_RETURN_IF_ERROR(check_imports(command, api::KeyspaceCursor(request.keyspace), request.session.client));
  }
  return {};
}

bool GroupState::is_of_import(std::string_view encoded_key) const {
  if (epoch.imports.empty()) return false;
  const std::optional<api::KeyspaceRef> keyspace = api::keyspace_at(encoded_key);
  return keyspace && epoch.is_importing(keyspace->id);
}

}  // namespace flux::kv
