// Exports a shard to its destination in chunks, by reads of the committed state.
//
// The destination's cursor says what it has. Records are sent in the order of keys. Keys behind the cursor may change
// meanwhile: the migration log names them, and their present records are sent. Every change that a chunk misses is in
// the migration log after the chunk's cursor. So a replica that is behind sends older values, but leaves no gap.
// A key that the log names again later is sent only then, so the cost follows the keys that change, not the writes.
//
// The parts of collections follow the records, in the same way. Heads and parts agree only when the copy is complete.
#include <fmt/core.h>

#include <algorithm>
#include <unordered_map>
#include <vector>

#include "api/limits.h"
#include "base/portion.h"
#include "base/probe.h"
#include "kv/collection_format.h"
#include "kv/group_commands.h"

namespace flux::kv {
namespace {

using engine::Family;

constexpr size_t kItemBytes = 16;                  // of an item, without its key and record
constexpr size_t kChangesPerChunkMax = 20'000;     // read for one chunk, whether or not they become items
constexpr size_t kChangeBytesPerChunkMax = 2_MiB;  // of their keys
// The changes of a chunk get their usual room once more for each kBacklogStep of them that wait.
constexpr size_t kBacklogStep = 1'000;
constexpr size_t kBacklogFactorMax = 32;
// With more changes waiting, the migration log may overflow, so the records do not share that room.
constexpr size_t kBacklogUrgent = api::kMigrationLogRecordsMax / 4;
constexpr size_t kChunkBytesMax = api::kRequestBytesMax / 2;
static_assert(api::kRequestBytesMax > api::kValueBytesMax + 4 * api::kKeyBytesMax,
              "one item must fit, with its cursors");

// Adds `more` to `bytes` if there is room. There always is for the first item.
bool take(size_t& bytes, size_t more, size_t bytes_max) {
  if (bytes > 0 && bytes + more > bytes_max) return false;
  bytes += more;
  return true;
}

// Returns the records of a migration log from `first` on, as many as one chunk looks at.
Result<std::vector<std::string>> read_changes(engine::Engine& engine, ShardId shard, uint64_t first) {
  std::vector<std::string> changes;
  size_t bytes = 0;
  auto it = engine.iterate(Family::kChanges, migration_log_key(shard, first), migration_log_key(shard, UINT64_MAX));
  for (; it->valid() && changes.size() < portion(kChangesPerChunkMax, 20) && bytes < kChangeBytesPerChunkMax;
       it->next()) {
    bytes += changes.emplace_back(it->value()).size();
  }
  FLUX_RETURN_IF_ERROR(it->status());
  return changes;
}

// Returns the requested shard if it is in the state that the request needs.
Result<const ShardInfo*> source_of(const Shards& shards, const ExportRequest& request) {
  const ShardInfo* const shard = shards.find(request.shard);
  if (request.num == ConfigNum(0)) {
    if (shard != nullptr && shard->served() && shard->migration_log && shard->migration_log->plan == request.plan &&
        shard->migration_log->step == request.step) {
      return shard;
    }
    return Status(ErrorCode::kNotFound,
                  fmt::format("shard {} has no migration log of this step here yet", request.shard));
  }
  if (shards.config_num() < request.num) {
    FLUX_PROBE("a shard is requested before its source has applied the configuration");
    return Status(ErrorCode::kUnavailable, fmt::format("configuration {} is not applied here yet", request.num));
  }
  if (shard != nullptr && shard->state == ShardState::kBePulling && shard->since == request.num) return shard;
  return Status(ErrorCode::kNotFound,
                fmt::format("shard {} is not frozen at configuration {} here", request.shard, request.num));
}

void start_over(const ShardInfo& shard, ShardChunk& chunk) {
  chunk.start_over = true;
  chunk.next = {};
  if (chunk.frozen()) return;
  chunk.next.log_epoch = shard.migration_log->epoch;
  chunk.next.log_next = shard.migration_log->next();
}

// Checks that the migration log goes on where the cursor stands; if not, the copy starts over. A new copy begins at the
// end of the log.
Status meet_migration_log(const ShardInfo& shard, const ExportRequest& request, ShardChunk& chunk) {
  MoveCursor& next = chunk.next;
  if (next.log_epoch == Version(0)) {
    if (chunk.frozen()) return {};  // nothing changes any more: no migration log is needed
    if (next != MoveCursor()) return Status(ErrorCode::kPrecondition, "the copy was not begun with a migration log");
    next.log_epoch = shard.migration_log->epoch;
    next.log_next = shard.migration_log->next();
    return {};
  }
  const bool same_step =
      shard.migration_log && shard.migration_log->plan == request.plan && shard.migration_log->step == request.step;
  if (same_step &&
      std::pair(next.log_epoch, next.log_next) > std::pair(shard.migration_log->epoch, shard.migration_log->next())) {
    FLUX_PROBE("a replica of a shard's source is behind the destination");
    return Status(ErrorCode::kUnavailable, "this replica has not yet applied all that the destination has");
  }
  if (!same_step || next.log_epoch < shard.migration_log->epoch || next.log_next < shard.migration_log->first) {
    FLUX_PROBE("the destination of a shard has missed a part of the migration log");
    start_over(shard, chunk);
  }
  return {};
}

Status export_migration_log(GroupState& state, const ShardInfo& shard, size_t bytes_max, size_t& bytes,
                            ShardChunk& chunk) {
  MoveCursor& next = chunk.next;
  if (next.log_epoch == Version(0)) return {};
  FLUX_TRY(const std::vector<std::string> changes, read_changes(state.engine, shard.shard, next.log_next));
  std::unordered_map<std::string_view, size_t> last_place(changes.size());
  for (size_t i = 0; i < changes.size(); ++i) last_place[changes[i]] = i;
  for (size_t i = 0; i < changes.size(); ++i) {
    FLUX_TRY(const MigrationLogRecord change, read_migration_log_record(changes[i]));
    const std::string_view key = change.key;
    const bool is_part = change.kind != MigrationLogRecord::Kind::kKey;
    // A key that was not copied yet is copied later, with its record of that time.
    if (next.has_passed(key, is_part) && last_place[changes[i]] == i) {
      engine::PinnedValue value;
      FLUX_TRY(const bool found, state.engine.get(is_part ? Family::kParts : Family::kData, key, value));
      if (!take(bytes, kItemBytes + key.size() + (found ? value.size() : 0), bytes_max)) break;
      ChunkItem& item = chunk.items.emplace_back();
      item.key = key;
      item.is_part = is_part;
      item.is_prefix = change.kind == MigrationLogRecord::Kind::kPrefix;
      if (found) item.record = value.view();
      if (found) {
        FLUX_TRY(const size_t row_bytes, state.indexes.export_rows(state.draft, item));
        bytes += row_bytes;
      }
    }
    ++next.log_next;
  }
  return {};
}

Status export_records(GroupState& state, const ShardInfo& shard, size_t bytes_max, size_t& bytes, ShardChunk& chunk) {
  MoveCursor& next = chunk.next;
  if (next.copied_all) return {};
  const api::KeyRange range =
      next.copies_parts ? parts_range(shard.start, shard.end) : api::KeyRange{shard.start, shard.end};
  const std::string low = next.copied_through.empty() ? range.start : next.copied_through + '\0';
  auto it = state.engine.iterate(next.copies_parts ? Family::kParts : Family::kData, low, range.end);
  for (; it->valid(); it->next()) {
    if (!take(bytes, kItemBytes + it->key().size() + it->value().size(), bytes_max)) return {};
    next.copied_through = it->key();
    chunk.items.push_back(
        {.key = std::string(it->key()), .record = std::string(it->value()), .is_part = next.copies_parts});
    FLUX_TRY(const size_t row_bytes, state.indexes.export_rows(state.draft, chunk.items.back()));
    bytes += row_bytes;
  }
  FLUX_RETURN_IF_ERROR(it->status());
  next.copied_through.clear();
  next.copied_all = next.copies_parts;
  next.copies_parts = !next.copies_parts;
  return export_records(state, shard, bytes_max, bytes, chunk);
}

}  // namespace

Result<ShardChunk> export_chunk(GroupState& state, const ExportRequest& request) {
  FLUX_CHECK(!state.has_unwritten);
  FLUX_TRY(const ShardInfo* const shard, source_of(state.shards, request));
  ShardChunk chunk{.from = request.from, .next = request.from, .num = request.num, .clock = state.last_version};
  const std::optional<api::KeyspaceRef> keyspace = api::keyspace_at(shard->start);
  if (const FeedHead* const key_feed = keyspace ? state.feeds.find(key_feed_of(keyspace->id)) : nullptr) {
    chunk.has_key_feed = true;
    chunk.key_feed_bytes = key_feed->limits.bytes_max;
  }
  chunk.has_own_clock = state.clock() < wall_of(state.last_version);
  if (chunk.has_own_clock) chunk.own_clock = state.clock();
  FLUX_RETURN_IF_ERROR(meet_migration_log(*shard, request, chunk));
  if (chunk.start_over) return chunk;
  const size_t bytes_max = std::min(request.bytes_max, kChunkBytesMax);
  const auto log_next = chunk.next.log_next;
  size_t bytes = 0;
  // The migration log and the records get half of the chunk each, so that neither waits for the other.
  // Each chunk costs a round trip and a sync, so only larger chunks keep up with clients that write in batches.
  const uint64_t backlog = chunk.next.log_epoch == Version(0) ? 0 : shard->migration_log->next() - log_next;
  const size_t factor = std::min<size_t>(1 + backlog / kBacklogStep, kBacklogFactorMax);
  const size_t room = std::min(bytes_max * factor, kChunkBytesMax);
  FLUX_RETURN_IF_ERROR(export_migration_log(state, *shard, chunk.next.copied_all ? room : room / 2, bytes, chunk));
  // A large value that keeps changing fills every chunk. The records then get as much, so the copy still advances.
  const size_t changes = chunk.items.size();
  const size_t share = backlog > kBacklogUrgent ? bytes / factor : bytes;
  size_t record_bytes = 0;
  FLUX_RETURN_IF_ERROR(export_records(
      state, *shard, std::max(bytes_max, std::min(2 * share, kChunkBytesMax)) - std::min(share, kChunkBytesMax / 2),
      record_bytes, chunk));
  if (changes > 0 && record_bytes > 0 && bytes + record_bytes > kChunkBytesMax) {
    // Both do not fit one request. The changes stay in the migration log, for a later chunk.
    chunk.items.erase(chunk.items.begin(), chunk.items.begin() + static_cast<ptrdiff_t>(changes));
    chunk.next.log_next = log_next;
    bytes = 0;
  }
  bytes += record_bytes;
  MoveCursor& next = chunk.next;
  const bool no_more =
      next.copied_all && (next.log_epoch == Version(0) || next.log_next == shard->migration_log->next());
  if (chunk.frozen() && no_more && !next.sessions_done && (bytes < bytes_max || chunk.items.empty())) {
    FLUX_TRY(
        const std::optional<uint64_t> client,
        state.sessions.read(state.engine, next.session_next, bytes_max - std::min(bytes, bytes_max), chunk.sessions));
    next.session_next = client.value_or(0);
    next.sessions_done = !client.has_value();
    chunk.sessions_forgotten = state.sessions.forgotten();
  }
  chunk.caught_up = no_more && (!chunk.frozen() || next.sessions_done);
  return chunk;
}

}  // namespace flux::kv
