// Sets the log's clock back after a leader has stamped entries with a time far ahead. Versions stay where they are.
//
// A repair passes twice over the keys, a bounded piece with each command:
//   1. It erases the keys that have expired by the wrong clock. They would be visible again otherwise.
//   2. It sets the clock, and moves back the deadlines that were computed from the wrong clock.
#include <algorithm>
#include <string>
#include <vector>

#include "kv/group_commands.h"
#include "types/hash.h"

namespace flux::kv {
namespace {

// A clock that is ahead by less is right soon by itself.
constexpr uint64_t kRepairAheadMinMs = 60'000;

constexpr size_t kRepairKeysMax = 2'000;
constexpr size_t kRepairBytesMax = 4_MiB;
constexpr uint64_t kRepairFieldsMax = 1'000;

// Exists while a repair is amid the fields of a hash.
constexpr std::string_view kFieldRepairKey = "clock/repair/fields";
struct FieldRepair {
  std::string key;
  std::string cursor;  // see types::Hash::move_deadlines_back()
  static void fields(auto& self, auto& io) { io(self.key, self.cursor); }
};

struct KeyToRepair {
  std::string key;
  std::optional<WallMillis> deadline;  // its own, or in the first pass the one that has passed
  bool has_late_fields = false;
};

struct ClockRepair {
  WallMillis wrong;  // the clock just before it was set; 0: this is the first pass
  WallMillis right;  // the clock just after
  std::string next;  // the encoded key at which the pass goes on
  static void fields(auto& self, auto& io) { io(self.wrong, self.right, self.next); }
  bool has_set_clock() const { return wrong != WallMillis(); }
};

// Moves back the next deadlines of the fields of a hash, and takes their number off `budget`. Returns whether they
// were its last ones.
Result<bool> repair_fields(Executor& executor, const ClockRepair& repair, const std::string& key, Version version,
                           uint64_t& budget) {
  GroupState& state = executor.state();
  if (budget == 0 || state.entry.written_bytes > api::kEntryWorkTarget) return false;
  FieldRepair place;
  FLUX_TRY(const std::optional<std::string> stored, state.draft.get_raw(engine::Family::kMeta, kFieldRepairKey));
  if (stored) {
    FLUX_TRY(place, read_fields<FieldRepair>(*stored, "the repair of a hash"));
  }
  if (place.key != key) place = {.key = key, .cursor = {}};
  FLUX_TRY(const Current now, executor.current(key));
  if (!now.live) return true;
  types::Context context = executor.new_context();
  types::Hash hash(context, key, now.get());
  FLUX_TRY(const uint64_t moved,
           hash.move_deadlines_back(repair.wrong, repair.wrong - repair.right, budget, place.cursor));
  budget -= moved;
  if (moved > 0) {
    state.draft.set_cause(api::ChangeCause::kOperation, version);
    state.draft.set_event("hhexpire");
    FLUX_RETURN_IF_ERROR(executor.store_hash(key, hash, version, now.deadline(), now.stored));
  }
  if (stored || !place.cursor.empty()) state.draft.put_raw(engine::Family::kMeta, kFieldRepairKey, write_fields(place));
  return place.cursor.empty();
}

// Visits the next keys. Returns whether they were the last ones.
Result<bool> repair_keys(Executor& executor, ClockRepair& repair, Version version) {
  GroupState& state = executor.state();
  // Only a later version shows that its key was written after the jump. In doubt a key lives too long, not too short.
  WallMillis before_jump = repair.right;
  FLUX_TRY(const std::optional<std::string> ahead, state.draft.get_raw(engine::Family::kMeta, kVersionsAheadKey));
  if (ahead) {
    FLUX_TRY(const WallMillis earlier, read_fields<WallMillis>(*ahead, "the time of versions that were ahead"));
    before_jump = std::max(before_jump, earlier + kRepairAheadMinMs);
  }
  std::vector<KeyToRepair> found;
  bool more = true;
  {
    Draft::Walk walk(state.draft, repair.next, {});
    std::string key;
    Record record;
    bool stays_at_key = false;
    for (size_t keys = 0, bytes = 0; keys < kRepairKeysMax && bytes < kRepairBytesMax; ++keys) {
      FLUX_TRY(more, walk.next(key, record));
      if (!more) break;
      bytes += key.size() + record.value.size();
      if (!record.due() || !state.serves(key)) continue;
      // A key from before the jump has its true deadline, however late that is.
      if (repair.has_set_clock() && wall_of(record.version) > before_jump) {
        const bool has_fields = record.first_field_deadline != types::kNever && state.rules() >= kVersion3;
        const bool is_late = record.deadline > repair.wrong;
        if (is_late || has_fields) found.push_back({key, is_late ? record.deadline : std::nullopt, has_fields});
      }
      if (repair.has_set_clock() || record.due() > executor.now()) continue;
      found.push_back({key, record.due()});
      // One command may not erase all expired fields of a hash, so the pass comes back to it.
      if (stays_at_key = !record.expired_at(executor.now()); stays_at_key) break;
    }
    repair.next = stays_at_key ? key : key + '\0';
  }
  uint64_t budget = kRepairFieldsMax;
  for (const auto& [key, deadline, has_late_fields] : found) {
    FLUX_TRY(const bool has_all,
             has_late_fields ? repair_fields(executor, repair, key, version, budget) : Result<bool>(true));
    if (!has_all) {
      repair.next = key;
      more = true;
      break;
    }
    if (!deadline) continue;
    api::Command command = api::ExpireDue{.encoded_key = key, .deadline = *deadline};
    if (repair.has_set_clock()) {
      const auto right = static_cast<int64_t>(deadline->value() - (repair.wrong.value() - repair.right.value()));
      command =
          api::SetExpiry{.key = api::decoded_key(key), .expiry = {.kind = api::Expiry::Kind::kAt, .millis = right}};
      executor.set_keyspace(api::keyspace_at(key).value_or(api::KeyspaceRef()));
    }
    api::CommandResult unused;
    FLUX_RETURN_IF_ERROR(executor.apply_command(command, version, unused));
  }
  executor.forget_key();  // it points into `found`
  return !more;
}

}  // namespace

Status repair_clock(Executor& executor, const RepairClock& command, Version version, api::CommandResult& result) {
  GroupState& state = executor.state();
  if (command.raise_to != Version()) {
    const bool is_healthy =
        state.own_clock == GroupState::kNoOwnClock && wall_of(command.raise_to) <= state.clock() + kRepairAheadMinMs;
    if (is_healthy || command.raise_to <= state.last_version) return {};
    state.own_clock = std::min(state.own_clock, state.clock());
    state.last_version = command.raise_to;
    state.note_versions_ahead();
    return {};
  }
  ClockRepair repair;
  FLUX_TRY(const std::optional<std::string> stored, state.draft.get_raw(engine::Family::kMeta, kClockRepairKey));
  if (stored) {
    FLUX_TRY(repair, read_fields<ClockRepair>(*stored, "the repair of a clock"));
  }
  if (!repair.has_set_clock() && state.clock() <= wall_of(state.entry.stamp) + kRepairAheadMinMs) {
    if (stored) state.draft.erase_raw(engine::Family::kMeta, kClockRepairKey);
    return {};
  }
  // The keys of a moving shard could miss a pass.
  const auto moves = [](const ShardInfo& shard) {
    return shard.migration_log || (!shard.served() && shard.state != ShardState::kErasing);
  };
  if (std::ranges::any_of(state.shards.all(), moves)) {
    result.code = ErrorCode::kPrecondition;
    result.value = "a shard is moving; try again when 'fluxctl plan list' shows no active plan";
    return {};
  }
  if (!state.locks.empty()) {
    result = {.code = ErrorCode::kPrecondition, .value = "a transaction holds locks; see 'fluxctl txn list'"};
    return {};
  }
  result.applied = true;
  FLUX_TRY(const bool is_at_end, repair_keys(executor, repair, version));
  if (is_at_end && repair.has_set_clock()) {
    state.note_versions_ahead();
    state.draft.erase_raw(engine::Family::kMeta, kClockRepairKey);
    if (state.rules() >= kVersion3) state.draft.erase_raw(engine::Family::kMeta, kFieldRepairKey);
    return {};
  }
  if (is_at_end) {
    repair = {.wrong = state.clock(), .right = wall_of(state.entry.stamp), .next = {}};
    state.own_clock = repair.right;
  }
  state.draft.put_raw(engine::Family::kMeta, kClockRepairKey, write_fields(repair));
  return {};
}

}  // namespace flux::kv
