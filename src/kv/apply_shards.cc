// The effect of each shard command. A command may come late or twice, from a leader with old information. If it was
// carried out already, the result is OK and nothing changes. If it does not fit the state, it is refused and nothing
// changes.
#include <fmt/core.h>

#include <algorithm>

#include "api/keyspace.h"
#include "api/limits.h"
#include "base/probe.h"
#include "kv/collection_format.h"
#include "kv/config_cuts.h"
#include "kv/state_machine.h"

namespace flux::kv {
namespace {

Status refuse(api::CommandResult& result, ErrorCode code, std::string why) {
  result.code = code;
  result.value = std::move(why);
  return {};
}

// Versions go on from a chunk's clock: beyond this limit they could run out.
constexpr Version kClockMax{UINT64_MAX / 2};

bool in_range(std::string_view key, const ShardInfo& shard) {
  return key >= shard.start && (shard.end.empty() || key < shard.end);
}

// Decodes the command, and checks that the records and replies in it can be decoded, too.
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

}  // namespace

Status StateMachine::apply_shard_change(const api::ShardChange& change, Version version, api::CommandResult& result) {
  if (!sharded() && change.bytes != encode(Check())) {
    return refuse(result, ErrorCode::kPrecondition, "this group has no shards");
  }
  FLUX_TRY(const ShardCommand command, decode_whole(change));
  return std::visit([&](const auto& each) { return apply_shard(each, version, result); }, command);
}

Status StateMachine::check_proposal(const api::ShardChange& change) const {
  FLUX_TRY(const ShardCommand command, decode_whole(change));
  return check_version_reached(version_needed(command), cluster_version());
}

Status StateMachine::apply_shard(const Check&, Version, api::CommandResult& result) {
  has_check_ = result.applied = true;
  return {};
}

Status StateMachine::apply_shard(const SetVersion& command, Version, api::CommandResult& result) {
  if (command.version <= cluster_version_) return {};
  cluster_version_ = command.version;
  draft_.put_raw(engine::Family::kMeta, kClusterVersionKey, write_fields(cluster_version_));
  result.applied = true;
  return {};
}

Status StateMachine::apply_shard(const ApplyConfig& command, Version version, api::CommandResult& result) {
  if (command.num <= config_num()) return {};
  if (!settled()) return refuse(result, ErrorCode::kPrecondition, "shards are still being handed over");
  for (const ShardCut& cut : command.cuts) {
    if (cut.kind == ShardCut::Kind::kOwn) continue;
    if (!is_locked(cut.start, cut.end) && !is_locked(index::kClaimPrefix, {})) continue;
    return refuse(result, ErrorCode::kPrecondition, "a transaction has locked keys that are to move");
  }
  Result<std::vector<ShardInfo>> table = cut_table(shards_.all(), group_, command);
  if (!table.ok()) return refuse(result, table.status().code(), table.status().message());
  for (const ShardCut& cut : command.cuts) {
    if (cut.kind == ShardCut::Kind::kGive) feeds_.give(cut.start, cut.peer, version);
  }
  shards_.replace(draft_, command.num, *std::move(table));
  next_deadline_ = WallMillis(0);  // keys of shards that are served from now on may be due
  result.applied = true;
  return {};
}

Status StateMachine::apply_shard(const BeginMigrationLog& command, Version version, api::CommandResult& result) {
  const ShardInfo* const shard = shards_.find(command.shard);
  if (command.plan == 0)
    return refuse(result, ErrorCode::kInvalidArgument, "a migration log must belong to the step of a plan");
  if (shard == nullptr || !shard->served()) {
    return refuse(result, ErrorCode::kPrecondition, fmt::format("shard {} is not served here", command.shard));
  }
  if (shard->migration_log && shard->migration_log->plan == command.plan && shard->migration_log->step == command.step)
    return {};
  shards_.begin_migration_log(draft_, command.shard, command.plan, command.step, version);
  result.applied = true;
  return {};
}

Status StateMachine::apply_shard(const TrimMigrationLog& command, Version, api::CommandResult& result) {
  const ShardInfo* const shard = shards_.find(command.shard);
  const bool there = shard != nullptr && shard->migration_log && shard->migration_log->epoch == command.epoch;
  if (!there || command.through <= shard->migration_log->first || command.through > shard->migration_log->next())
    return {};
  shards_.trim_migration_log(draft_, command.shard, command.through);
  result.applied = true;
  return {};
}

Status StateMachine::apply_shard(const EndMigrationLog& command, Version, api::CommandResult& result) {
  const ShardInfo* const shard = shards_.find(command.shard);
  const bool there = shard != nullptr && shard->migration_log && shard->migration_log->plan == command.plan &&
                     shard->migration_log->step == command.step;
  if (!there) return {};
  if (!shard->served()) {
    return refuse(result, ErrorCode::kPrecondition,
                  fmt::format("shard {} is being handed over and still needs its migration log", command.shard));
  }
  shards_.end_migration_log(draft_, command.shard);
  result.applied = true;
  return {};
}

Status StateMachine::apply_shard(const BeginStaging& command, Version, api::CommandResult& result) {
  const bool empty = !command.end.empty() && command.end <= command.start;
  const bool has_source = command.from != group_ && command.from != kControlGroup;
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
  for (const ShardInfo& shard : shards_.all()) {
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
  shards_.put(draft_, std::move(staged));
  result.applied = true;
  return {};
}

Status StateMachine::apply_shard(const EndStaging& command, Version, api::CommandResult& result) {
  const ShardInfo* const shard = shards_.find(command.shard);
  const bool there = shard != nullptr && shard->state == ShardState::kStaged && shard->plan == command.plan &&
                     shard->step == command.step;
  if (!there) return {};
  ShardInfo given_up = *shard;
  given_up.state = ShardState::kErasing;
  given_up.cursor = {};
  shards_.put(draft_, std::move(given_up));
  result.applied = true;
  return {};
}

Status StateMachine::apply_shard(const Import& command, Version version, api::CommandResult& result) {
  const ShardChunk& chunk = command.chunk;
  const ShardInfo* const shard = shards_.find(command.shard);
  if (shard == nullptr || !fits(*shard, command)) return {};
  if (Status bad = check_chunk(*shard, chunk); !bad.ok()) return refuse(result, bad.code(), bad.message());
  // Versions must not go back when this group serves the shard, and keys that have expired at the source must not be
  // seen again.
  if (chunk.has_own_clock || own_clock_ != kNoOwnClock) {
    own_clock_ = std::max(clock(), chunk.has_own_clock ? chunk.own_clock : wall_of(chunk.clock));
  }
  last_version_ = std::max(last_version_, chunk.clock);
  if (chunk.has_own_clock) note_versions_ahead();
  result.applied = true;
  if (chunk.start_over) {
    FLUX_PROBE("the copy of a shard starts over");
    FLUX_TRY(const bool none_left, erase_piece(*shard, api::kEraseKeysMax, result));
    if (!none_left) return {};
  }
  FLUX_RETURN_IF_ERROR(import_items(*shard, chunk));
  if (chunk.frozen() && chunk.holds_sessions()) sessions_.merge(draft_, chunk);
  ShardInfo further = *shard;
  further.cursor = chunk.next;
  if (chunk.frozen() && chunk.caught_up) {
    further.state = ShardState::kGcing;
    further.cursor = {};
    next_deadline_ = WallMillis(0);
    draft_.erasures().forget_through(chunk.clock);
    // The first changes here must not wait for a reader of the source to ask for them.
    const std::optional<api::KeyspaceRef> keyspace = api::keyspace_at(further.start);
    if (chunk.has_key_feed && keyspace) begin_key_feed(keyspace->id, chunk.key_feed_bytes, version);
    feeds_.take(draft_, further.start, further.end, further.peer, chunk.clock, version);
  }
  shards_.put(draft_, std::move(further));
  return {};
}

// A part does not name its collection. The start of the shard stands in for that key.
void StateMachine::import_part(const ShardInfo& shard, const ChunkItem& item) {
  if (item.is_prefix) return draft_.erase_parts(shard.start, item.key);
  if (!item.record) return draft_.erase_part(shard.start, item.key);
  written_bytes_ += item.record->size();
  draft_.put_part(shard.start, item.key, *item.record);
}

Status StateMachine::import_items(const ShardInfo& shard, const ShardChunk& chunk) {
  for (const ChunkItem& item : chunk.items) {
    if (item.is_part) {
      import_part(shard, item);
      continue;
    }
    FLUX_TRY(const std::optional<Record> old, draft_.find(item.key));
    if (!item.record) {
      if (old) draft_.erase(item.key, *old);
      continue;
    }
    FLUX_TRY(const Record record, read_record(*item.record));
    if (old && old->version >= record.version) {
      FLUX_PROBE("a chunk of a shard holds an older version of a key");
      continue;
    }
    // A key is kept even after its deadline. Once the shard is served, its expiry enters the feed and erases its parts.
    written_bytes_ += record.value.size();
    draft_.store(item.key, record, old);
    FLUX_RETURN_IF_ERROR(indexes_.import_rows(draft_, item, record, {shard.start, shard.end}));
  }
  return {};
}

Status StateMachine::apply_shard(const BeginFeed& command, Version version, api::CommandResult& result) {
  const api::FeedLimits& limits = command.limits;
  if (limits.bytes_max < api::kFeedBytesMin || limits.age_max_ms < api::kFeedAgeMinMs) {
    return refuse(result, ErrorCode::kInvalidArgument, "the limits of a feed are too small");
  }
  feeds_.begin(draft_, command.keyspace, limits, version, !serves_part_of(command.keyspace));
  result.applied = true;
  return {};
}

bool StateMachine::serves_part_of(KeyspaceId keyspace) const {
  return std::ranges::any_of(shards_.all(), [&](const ShardInfo& shard) {
    const std::optional<api::KeyspaceRef> of_shard = api::keyspace_at(shard.start);
    return shard.served() && of_shard && of_shard->id == keyspace;
  });
}

void StateMachine::begin_key_feed(KeyspaceId keyspace, uint64_t bytes_max, Version version) {
  // Its readers give up after a shorter silence.
  constexpr uint64_t kAgeMaxMs = 60'000;
  if (feeds_.find(key_feed_of(keyspace)) != nullptr) return;
  const api::FeedLimits limits{.bytes_max = std::max(bytes_max, api::kFeedBytesMin), .age_max_ms = kAgeMaxMs};
  feeds_.begin(draft_, key_feed_of(keyspace), limits, version, !serves_part_of(keyspace));
}

Status StateMachine::apply_shard(const SetKeyFeed& command, Version version, api::CommandResult& result) {
  if (command.keyspace > api::kKeyspaceIdMax) return refuse(result, ErrorCode::kInvalidArgument, "no such keyspace");
  if (command.bytes_max == 0) feeds_.end(draft_, key_feed_of(command.keyspace));
  if (command.bytes_max != 0) begin_key_feed(command.keyspace, command.bytes_max, version);
  result.applied = true;
  return {};
}

Status StateMachine::apply_shard(const EndFeed& command, Version, api::CommandResult& result) {
  feeds_.end(draft_, command.keyspace);
  result.applied = true;
  return {};
}

Status StateMachine::apply_shard(const Release& command, Version, api::CommandResult& result) {
  const ShardInfo* const shard = shards_.find(command.shard);
  if (command.num > config_num()) {
    return refuse(result, ErrorCode::kPrecondition,
                  fmt::format("configuration {} is not applied here yet", command.num));
  }
  if (shard == nullptr) return {};
  if (shard->state == ShardState::kBePulling && shard->since == command.num) {
    if (shard->migration_log) shards_.end_migration_log(draft_, command.shard);
    ShardInfo released = *shards_.find(command.shard);
    released.state = ShardState::kErasing;
    shards_.put(draft_, std::move(released));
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

Status StateMachine::apply_shard(const Confirm& command, Version, api::CommandResult& result) {
  const ShardInfo* const shard = shards_.find(command.shard);
  if (shard == nullptr) return {};
  if (shard->state == ShardState::kGcing && shard->since == command.num) {
    ShardInfo ours = *shard;
    ours.state = ShardState::kServing;
    ours.peer = kNoGroup;
    ours.plan = 0;
    ours.step = 0;
    shards_.put(draft_, std::move(ours));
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

Status StateMachine::apply_shard(const EraseSome& command, Version, api::CommandResult& result) {
  const ShardInfo* const shard = shards_.find(command.shard);
  if (shard == nullptr || shard->state != ShardState::kErasing) return {};
  FLUX_TRY(const bool none_left,
           erase_piece(*shard, std::clamp<size_t>(command.keys_max, 1, api::kEraseKeysMax), result));
  if (none_left) forget_unbuilt(*shard), shards_.remove(draft_, command.shard);
  result.applied = true;
  return {};
}

Result<bool> StateMachine::erase_piece(const ShardInfo& shard, size_t keys_max, api::CommandResult& result) {
  Draft::Walk walk(draft_, shard.start, shard.end);
  std::string key;
  Record record;
  for (size_t erased = 0;; ++erased) {
    FLUX_TRY(const bool more, walk.next(key, record));
    if (!more) break;
    if (erased == keys_max) return false;
    draft_.erase(key, record);
    ++result.integer;
  }
  FLUX_RETURN_IF_ERROR(draft_.erase_parts_of_range(shard.start, shard.end));
  return true;
}

}  // namespace flux::kv
