// The commands that move shards between groups (docs/formats/shards.md).
#include <fmt/core.h>

#include <algorithm>

#include "api/keyspace.h"
#include "api/limits.h"
#include "base/planted.h"
#include "base/probe.h"
#include "kv/collection_format.h"
#include "kv/config_cuts.h"
#include "kv/group_commands.h"

namespace flux::kv {
namespace {

// Versions go on from a chunk's clock: beyond this limit they could run out.
constexpr Version kClockMax{UINT64_MAX / 2};

bool in_range(std::string_view key, const ShardInfo& shard) {
  return key >= shard.start && (shard.end.empty() || key < shard.end);
}

bool is_among(const ChunkItem& part, const api::KeyRange& parts) {
  if (part.key.size() > kPartKeyBytesMax || !engine::is_within(part.key, parts.start, parts.end)) return false;
  return !part.is_prefix || !parts.end.starts_with(part.key);
}

// Checks the whole chunk before any of it takes effect.
Status check_chunk(const ShardInfo& shard, const ShardChunk& chunk) {
  const auto corrupt = [](std::string why) { return Status(ErrorCode::kCorruption, std::move(why)); };
  const api::KeyRange parts = parts_range(shard.start, shard.end);
  for (const ChunkItem& item : chunk.items) {
    const bool is_inside = item.is_part ? is_among(item, parts) : in_range(item.key, shard);
    if (!is_inside) return corrupt(fmt::format("a key is outside the range of shard {}", shard.shard));
  }
  if (chunk.clock > kClockMax) return corrupt("the source's clock is out of range");
  if (!chunk.frozen() && !chunk.sessions.empty()) return corrupt("a chunk has sessions before the shard is frozen");
  if (!chunk.holds_sessions() && !chunk.sessions.empty())
    return corrupt("a chunk has sessions that its cursor does not count");
  const uint64_t ends = chunk.next.sessions_done ? 0 : chunk.next.session_next;
  if (chunk.holds_sessions() && ends != 0 && ends <= chunk.from.session_next)
    return corrupt("the session cursor goes backwards");
  const MovedSession* before = nullptr;
  for (const MovedSession& session : chunk.sessions) {
    const bool outside = session.client < chunk.from.session_next || (ends != 0 && session.client >= ends);
    if (outside || (before != nullptr && session.client <= before->client)) {
      return corrupt("sessions are not in the order of their clients");
    }
    before = &session;
    if (session.last_use > chunk.clock) return corrupt("a session was used later than the source's clock");
  }
  const bool all = chunk.next.copied_all && chunk.next.sessions_done;
  if (chunk.frozen() && chunk.caught_up && !all) return corrupt("the last chunk does not complete the copy");
  if (chunk.start_over && !chunk.items.empty()) return corrupt("a chunk starts over but has records");
  return {};
}

// Whether the chunk is the next one for the shard.
bool fits(const ShardInfo& shard, const Import& command) {
  const ShardChunk& chunk = command.chunk;
  if (shard.plan != command.plan || shard.step != command.step || shard.cursor != chunk.from) return false;
  if (chunk.frozen()) return shard.state == ShardState::kPulling && shard.since == chunk.num;
  if (shard.state == ShardState::kStaged) return true;
  // The chunk was made before the configuration froze the shard, and came after that. It still fits if the cursor has a
  // place in the migration log, which names all later changes.
  return shard.state == ShardState::kPulling && shard.cursor.log_epoch != Version(0);
}

// Erases up to `keys_max` keys in the range of the shard. Returns whether none is left.
Result<bool> erase_piece(GroupState& state, const ShardInfo& shard, size_t keys_max, api::CommandResult& result) {
  Draft::Walk walk(state.draft, shard.start, shard.end);
  std::string key;
  Record record;
  for (size_t erased = 0;; ++erased) {
    FLUX_TRY(const bool more, walk.next(key, record));
    if (!more) break;
    if (erased == keys_max) {
      state.draft.note_emptied(shard.start, key);
      return false;
    }
    state.draft.erase(key, record);
    ++result.integer;
  }
  FLUX_RETURN_IF_ERROR(state.draft.erase_parts_of_range(shard.start, shard.end));
  return true;
}

// A part does not name its collection. The start of the shard stands in for that key.
void import_part(GroupState& state, const ShardInfo& shard, const ChunkItem& item) {
  if (item.is_prefix) return state.draft.erase_parts(shard.start, item.key);
  if (!item.record) return state.draft.erase_part(shard.start, item.key);
  state.entry.written_bytes += item.record->size();
  state.draft.put_part(shard.start, item.key, *item.record);
}

Status import_items(GroupState& state, const ShardInfo& shard, const ShardChunk& chunk) {
  for (const ChunkItem& item : chunk.items) {
    if (item.is_part) {
      import_part(state, shard, item);
      continue;
    }
    FLUX_TRY(const std::optional<Record> old, state.draft.find(item.key));
    if (!item.record) {
      if (old) state.draft.erase(item.key, *old);
      continue;
    }
    FLUX_TRY(const Record record, read_record(*item.record));
    if (old && old->version >= record.version) {
      FLUX_PROBE("a chunk of a shard holds an older version of a key");
      continue;
    }
    // A key is kept even after its deadline. Once the shard is served, its expiry enters the feed and erases its parts.
    state.entry.written_bytes += record.value.size();
    state.draft.store(item.key, record, old);
    FLUX_RETURN_IF_ERROR(state.indexes.import_rows(state.draft, item, record, {shard.start, shard.end}));
  }
  return {};
}

}  // namespace

Result<ShardCommand> decode_whole(const api::ShardChange& change) {
  FLUX_TRY(ShardCommand command, decode_shard_command(change.bytes));
  const auto* import = std::get_if<Import>(&command);
  if (import == nullptr) return command;
  for (const ChunkItem& item : import->chunk.items) {
    for (const auto& [id, row] : item.rows) {
      if (!row.empty()) FLUX_RETURN_IF_ERROR(index::read_row(row).status());
    }
    if (item.is_part || !item.record) continue;
    FLUX_TRY(const Record record, read_record(*item.record));
    if (!record.is_packed_string()) FLUX_RETURN_IF_ERROR(read_head(record).status());
  }
  api::WriteReply reply;
  for (const MovedSession& session : import->chunk.sessions) {
    for (const MovedSession::Reply& kept : session.replies)
      FLUX_RETURN_IF_ERROR(api::decode_results(kept.bytes, reply));
  }
  return command;
}

namespace {

// A recovery gives the shards of a dropped group to others, empty. A feed that began before them must not claim to have
// all their changes. REQUIRES: the table of shards does not have `next` yet.
void note_empty_shards(GroupState& state, std::span<const ShardInfo> next, Version version) {
  if (state.epoch.recoveries == 0 || state.rules() < kVersion4) return;
  for (const ShardInfo& shard : next) {
    if (!shard.served() || !state.served_parts(shard.start, shard.end).empty()) continue;
    state.feeds.forget_all(state.draft, shard.start, version);
  }
}

}  // namespace

Status apply(GroupState& state, const ApplyConfig& command, Version version, api::CommandResult& result) {
  if (command.num <= state.shards.config_num()) return {};
  if (!state.shards.settled()) return refuse(result, ErrorCode::kPrecondition, "shards are still being handed over");
  for (const ShardCut& cut : command.cuts) {
    if (cut.kind == ShardCut::Kind::kOwn) continue;
    if (!state.is_locked(cut.start, cut.end) && !state.is_locked(index::kClaimPrefix, {})) continue;
    return refuse(result, ErrorCode::kPrecondition, "a transaction has locked keys that are to move");
  }
  Result<std::vector<ShardInfo>> table = cut_table(state.shards.all(), state.group, command);
  if (!table.ok()) return refuse(result, table.status().code(), table.status().message());
  for (const ShardCut& cut : command.cuts) {
    if (cut.kind == ShardCut::Kind::kGive) state.feeds.give(cut.start, cut.peer, version);
  }
  note_empty_shards(state, *table, version);
  state.shards.replace(state.draft, command.num, *std::move(table));
  state.next_deadline = WallMillis(0);  // keys of shards that are served from now on may be due
  result.applied = true;
  return {};
}

Status apply(GroupState& state, const AddShards& command, Version version, api::CommandResult& result) {
  if (command.num <= state.shards.config_num()) return {};
  if (command.before != state.shards.config_num() || !state.shards.settled()) {
    return refuse(result, ErrorCode::kPrecondition, fmt::format("configuration {} is not settled", command.before));
  }
  Result<std::vector<ShardInfo>> added = new_shards(state.shards.all(), command);
  if (!added.ok()) return refuse(result, added.status().code(), added.status().message());
  note_empty_shards(state, *added, version);
  state.shards.add(state.draft, command.num, *std::move(added));
  result.applied = true;
  return {};
}

Status apply(GroupState& state, const BeginMigrationLog& command, Version version, api::CommandResult& result) {
  const ShardInfo* const shard = state.shards.find(command.shard);
  if (command.plan == 0)
    return refuse(result, ErrorCode::kInvalidArgument, "a migration log must belong to the step of a plan");
  if (shard == nullptr || !shard->served()) {
    return refuse(result, ErrorCode::kPrecondition, fmt::format("shard {} is not served here", command.shard));
  }
  if (shard->migration_log && shard->migration_log->plan == command.plan && shard->migration_log->step == command.step)
    return {};
  state.shards.begin_migration_log(state.draft, command.shard, command.plan, command.step, version);
  result.applied = true;
  return {};
}

Status apply(GroupState& state, const TrimMigrationLog& command, Version, api::CommandResult& result) {
  const ShardInfo* const shard = state.shards.find(command.shard);
  const bool there = shard != nullptr && shard->migration_log && shard->migration_log->epoch == command.epoch;
  if (!there || command.through <= shard->migration_log->first || command.through > shard->migration_log->next())
    return {};
  state.shards.trim_migration_log(state.draft, command.shard, command.through);
  result.applied = true;
  return {};
}

Status apply(GroupState& state, const EndMigrationLog& command, Version, api::CommandResult& result) {
  const ShardInfo* const shard = state.shards.find(command.shard);
  const bool there = shard != nullptr && shard->migration_log && shard->migration_log->plan == command.plan &&
                     shard->migration_log->step == command.step;
  if (!there) return {};
  if (!shard->served()) {
    return refuse(result, ErrorCode::kPrecondition,
                  fmt::format("shard {} is being handed over and still needs its migration log", command.shard));
  }
  state.shards.end_migration_log(state.draft, command.shard);
  result.applied = true;
  return {};
}

Status apply(GroupState& state, const BeginStaging& command, Version, api::CommandResult& result) {
  const bool empty = !command.end.empty() && command.end <= command.start;
  const bool has_source = command.from != state.group && command.from != kControlGroup;
  if (command.shard == ShardId(0) || command.plan == 0 || !has_source || empty) {
    return refuse(result, ErrorCode::kInvalidArgument, "malformed request to stage a shard");
  }
  ShardInfo staged{.shard = command.shard,
                   .start = command.start,
                   .end = command.end,
                   .state = ShardState::kStaged,
                   .peer = command.from,
                   .plan = command.plan,
                   .step = command.step,
                   .cursor = {}};
  for (const ShardInfo& shard : state.shards.all()) {
    if (shard.state == ShardState::kStaged && shard.shard == staged.shard && shard.start == staged.start &&
        shard.end == staged.end && shard.peer == staged.peer && shard.plan == staged.plan &&
        shard.step == staged.step) {
      return {};
    }
    const bool apart =
        (!shard.end.empty() && shard.end <= staged.start) || (!staged.end.empty() && staged.end <= shard.start);
    if (apart && shard.shard != staged.shard) continue;
    FLUX_PROBE("a shard cannot be staged, because something else of its range is still here");
    return refuse(result, ErrorCode::kPrecondition,
                  fmt::format("shard {} is still {} here", shard.shard, to_string(shard.state)));
  }
  state.shards.put(state.draft, std::move(staged));
  result.applied = true;
  return {};
}

Status apply(GroupState& state, const EndStaging& command, Version, api::CommandResult& result) {
  const ShardInfo* const shard = state.shards.find(command.shard);
  const bool there = shard != nullptr && shard->state == ShardState::kStaged && shard->plan == command.plan &&
                     shard->step == command.step;
  if (!there) return {};
  ShardInfo given_up = *shard;
  given_up.state = ShardState::kErasing;
  given_up.cursor = {};
  state.shards.put(state.draft, std::move(given_up));
  result.applied = true;
  return {};
}

Status apply(GroupState& state, const Import& command, Version version, api::CommandResult& result) {
  const ShardChunk& chunk = command.chunk;
  const ShardInfo* const shard = state.shards.find(command.shard);
  if (shard == nullptr || !fits(*shard, command)) return {};
  if (Status bad = check_chunk(*shard, chunk); !bad.ok()) return refuse(result, bad.code(), bad.message());
  // Versions must not go back when this group serves the shard, and keys that have expired at the source must not be
  // seen again.
  if (chunk.has_own_clock || state.own_clock != GroupState::kNoOwnClock) {
    state.own_clock = std::max(state.clock(), chunk.has_own_clock ? chunk.own_clock : wall_of(chunk.clock));
  }
  if (!is_planted("versions_go_back")) state.last_version = std::max(state.last_version, chunk.clock);
  if (chunk.has_own_clock) state.note_versions_ahead();
  result.applied = true;
  if (chunk.start_over) {
    FLUX_PROBE("the copy of a shard starts over");
    FLUX_TRY(const bool none_left, erase_piece(state, *shard, api::kEraseKeysMax, result));
    if (!none_left) return {};
  }
  FLUX_RETURN_IF_ERROR(import_items(state, *shard, chunk));
  if (chunk.frozen() && chunk.holds_sessions()) state.sessions.merge(state.draft, chunk);
  ShardInfo further = *shard;
  further.cursor = chunk.next;
  if (chunk.frozen() && chunk.caught_up) {
    further.state = ShardState::kGcing;
    further.cursor = {};
    state.next_deadline = WallMillis(0);
    state.draft.erasures().forget_through(chunk.clock);
    // The first changes here must not wait for a reader of the source to ask for them.
    const std::optional<api::KeyspaceRef> keyspace = api::keyspace_at(further.start);
    if (chunk.has_key_feed && keyspace) begin_key_feed(state, keyspace->id, chunk.key_feed_bytes, version);
    state.feeds.take(state.draft, further.start, further.end, further.peer, chunk.clock, version);
  }
  state.shards.put(state.draft, std::move(further));
  return {};
}

Status apply(GroupState& state, const Release& command, Version, api::CommandResult& result) {
  const ShardInfo* const shard = state.shards.find(command.shard);
  if (command.num > state.shards.config_num()) {
    return refuse(result, ErrorCode::kPrecondition,
                  fmt::format("configuration {} is not applied here yet", command.num));
  }
  if (shard == nullptr) return {};
  if (shard->state == ShardState::kBePulling && shard->since == command.num) {
    if (shard->migration_log) state.shards.end_migration_log(state.draft, command.shard);
    ShardInfo released = *state.shards.find(command.shard);
    released.state = ShardState::kErasing;
    state.shards.put(state.draft, std::move(released));
    result.applied = true;
    return {};
  }
  // The shard may be here again, or still. If it came back after `num`, the copy that was frozen at `num` is gone.
  const bool here = shard->served() || shard->state == ShardState::kPulling;
  if (shard->state == ShardState::kBePulling || (here && shard->since <= command.num)) {
    return refuse(result, ErrorCode::kPrecondition,
                  fmt::format("shard {} is {} since configuration {}, so configuration {} did not give it away",
                              command.shard, to_string(shard->state), shard->since, command.num));
  }
  FLUX_PROBE("a shard is released that is gone already");
  return {};
}

Status apply(GroupState& state, const Confirm& command, Version, api::CommandResult& result) {
  const ShardInfo* const shard = state.shards.find(command.shard);
  if (shard == nullptr) return {};
  if (shard->state == ShardState::kGcing && shard->since == command.num) {
    ShardInfo ours = *shard;
    ours.state = ShardState::kServing;
    ours.peer = kNoGroup;
    ours.plan = 0;
    ours.step = 0;
    state.shards.put(state.draft, std::move(ours));
    result.applied = true;
    return {};
  }
  const bool waiting = shard->state == ShardState::kGcing || shard->state == ShardState::kPulling;
  if (waiting && shard->since <= command.num) {
    return refuse(
        result, ErrorCode::kPrecondition,
        fmt::format("shard {} is {} since configuration {}", command.shard, to_string(shard->state), shard->since));
  }
  return {};
}

Status apply(GroupState& state, const EraseSome& command, Version, api::CommandResult& result) {
  const ShardInfo* const shard = state.shards.find(command.shard);
  if (shard == nullptr || shard->state != ShardState::kErasing) return {};
  FLUX_TRY(const bool none_left,
           erase_piece(state, *shard, std::clamp<size_t>(command.keys_max, 1, api::kEraseKeysMax), result));
  if (none_left) forget_unbuilt(state, *shard), state.shards.remove(state.draft, command.shard);
  result.applied = true;
  return {};
}

}  // namespace flux::kv
