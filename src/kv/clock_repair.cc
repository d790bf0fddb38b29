// Sets the log's clock back after a leader has stamped entries with a time far ahead. Versions stay where they are.
//
// A repair passes twice over the keys, a bounded piece with each command:
//   1. It erases the keys that have expired by the wrong clock. They would be visible again otherwise.
//   2. It sets the clock, and moves back the deadlines that were computed from the wrong clock.
#include <algorithm>
#include <string>
#include <vector>

#include "kv/state_machine.h"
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

}  // namespace

struct StateMachine::ClockRepair {
  WallMillis wrong;  // the clock just before it was set; 0: this is the first pass
  WallMillis right;  // the clock just after
  std::string next;  // the encoded key at which the pass goes on
  static void fields(auto& self, auto& io) { io(self.wrong, self.right, self.next); }
  bool has_set_clock() const { return wrong != WallMillis(); }
};

void StateMachine::note_versions_ahead() {
  draft_.put_raw(engine::Family::kMeta, kVersionsAheadKey, write_fields(wall_of(last_version_)));
}

Status StateMachine::apply_shard(const RepairClock& command, Version version, api::CommandResult& result) {
  if (command.raise_to != Version()) {
    const bool is_healthy = own_clock_ == kNoOwnClock && wall_of(command.raise_to) <= clock() + kRepairAheadMinMs;
    if (is_healthy || command.raise_to <= last_version_) return {};
    own_clock_ = std::min(own_clock_, clock());
    last_version_ = command.raise_to;
    note_versions_ahead();
    return {};
  }
  ClockRepair repair;
  FLUX_TRY(const std::optional<std::string> stored, draft_.get_raw(engine::Family::kMeta, kClockRepairKey));
  if (stored) {
    FLUX_TRY(repair, read_fields<ClockRepair>(*stored, "the repair of a clock"));
  }
  if (!repair.has_set_clock() && clock() <= wall_of(stamp_) + kRepairAheadMinMs) {
    if (stored) draft_.erase_raw(engine::Family::kMeta, kClockRepairKey);
    return {};
  }
  // The keys of a moving shard could miss a pass.
  const auto moves = [](const ShardInfo& shard) {
    return shard.migration_log || (!shard.served() && shard.state != ShardState::kErasing);
  };
  if (std::ranges::any_of(shards_.all(), moves)) {
    result.code = ErrorCode::kPrecondition;
    result.value = "a shard is moving; try again when 'fluxctl plan list' shows no active plan";
    return {};
  }
  if (!locks_.empty()) {
    result = {.code = ErrorCode::kPrecondition, .value = "a transaction holds locks; see 'fluxctl txn list'"};
    return {};
  }
  result.applied = true;
  FLUX_TRY(const bool is_at_end, repair_keys(repair, version));
  if (is_at_end && repair.has_set_clock()) {
    note_versions_ahead();
    draft_.erase_raw(engine::Family::kMeta, kClockRepairKey);
    if (rules() >= kVersion3) draft_.erase_raw(engine::Family::kMeta, kFieldRepairKey);
    return {};
  }
  if (is_at_end) {
    repair = {.wrong = clock(), .right = wall_of(stamp_), .next = {}};
    own_clock_ = repair.right;
  }
  draft_.put_raw(engine::Family::kMeta, kClockRepairKey, write_fields(repair));
  return {};
}

Result<bool> StateMachine::repair_keys(ClockRepair& repair, Version version) {
  // Only a later version shows that its key was written after the jump. In doubt a key lives too long, not too short.
  WallMillis before_jump = repair.right;
  FLUX_TRY(const std::optional<std::string> ahead, draft_.get_raw(engine::Family::kMeta, kVersionsAheadKey));
  if (ahead) {
    FLUX_TRY(const WallMillis earlier, read_fields<WallMillis>(*ahead, "the time of versions that were ahead"));
    before_jump = std::max(before_jump, earlier + kRepairAheadMinMs);
  }
  std::vector<KeyToRepair> found;
  bool more = true;
  {
    Draft::Walk walk(draft_, repair.next, {});
    std::string key;
    Record record;
    bool stays_at_key = false;
    for (size_t keys = 0, bytes = 0; keys < kRepairKeysMax && bytes < kRepairBytesMax; ++keys) {
      FLUX_TRY(more, walk.next(key, record));
      if (!more) break;
      bytes += key.size() + record.value.size();
      if (!record.due() || !serves(key)) continue;
      // A key from before the jump has its true deadline, however late that is.
      if (repair.has_set_clock() && wall_of(record.version) > before_jump) {
        const bool has_fields = record.first_field_deadline != types::kNever && rules() >= kVersion3;
        const bool is_late = record.deadline > repair.wrong;
        if (is_late || has_fields) found.push_back({key, is_late ? record.deadline : std::nullopt, has_fields});
      }
      if (repair.has_set_clock() || record.due() > now_) continue;
      found.push_back({key, record.due()});
      // One command may not erase all expired fields of a hash, so the pass comes back to it.
      if (stays_at_key = !record.expired_at(now_); stays_at_key) break;
    }
    repair.next = stays_at_key ? key : key + '\0';
  }
  uint64_t budget = kRepairFieldsMax;
  for (const auto& [key, deadline, has_late_fields] : found) {
    FLUX_TRY(const bool has_all, has_late_fields ? repair_fields(repair, key, version, budget) : Result<bool>(true));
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
      keyspace_ = api::keyspace_at(key).value_or(api::KeyspaceRef());
    }
    api::CommandResult unused;
    FLUX_RETURN_IF_ERROR(apply_command(command, version, unused));
  }
  key_of_ = {};  // it points into `found`
  return !more;
}

Result<bool> StateMachine::repair_fields(const ClockRepair& repair, const std::string& key, Version version,
                                         uint64_t& budget) {
  if (budget == 0 || written_bytes_ > api::kEntryWorkTarget) return false;
  FieldRepair place;
  FLUX_TRY(const std::optional<std::string> stored, draft_.get_raw(engine::Family::kMeta, kFieldRepairKey));
  if (stored) {
    FLUX_TRY(place, read_fields<FieldRepair>(*stored, "the repair of a hash"));
  }
  if (place.key != key) place = {.key = key, .cursor = {}};
  FLUX_TRY(const Current now, current(key));
  if (!now.live) return true;
  types::Context context = new_context();
  types::Hash hash(context, key, now.get());
  FLUX_TRY(const uint64_t moved,
           hash.move_deadlines_back(repair.wrong, repair.wrong - repair.right, budget, place.cursor));
  budget -= moved;
  if (moved > 0) {
    draft_.set_cause(api::ChangeCause::kOperation, version);
    draft_.set_event("hhexpire");
    FLUX_RETURN_IF_ERROR(store_hash(key, hash, version, now.deadline(), now.stored));
  }
  if (stored || !place.cursor.empty()) draft_.put_raw(engine::Family::kMeta, kFieldRepairKey, write_fields(place));
  return place.cursor.empty();
}

}  // namespace flux::kv
