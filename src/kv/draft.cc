#include "kv/draft.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "api/keyspace.h"
#include "kv/collection_format.h"
#include "types/pages.h"

namespace flux::kv {

using engine::Existed;
using engine::Family;
using engine::is_within;
using Found = engine::Batch::Found;

// Few parts are erased one by one, because many small erased ranges slow down the reads of RocksDB.
constexpr size_t kFewParts = 1'000;

void Draft::speculate(const engine::Snapshot& snapshot, ChangeSink& sink, GroupId coordinator, Version lock_version) {
  speculate(&snapshot);
  sinks_ = {&sink};
  generations_of_ = lock_version;
  generation_count_ = coordinator.value() << 32;
}

Result<std::optional<Record>> Draft::find(std::string_view encoded_key) {
  if (!meter().count_record(encoded_key.size())) [[unlikely]]
    return types::WorkMeter::stopped();
  std::string_view bytes;
  if (!batch_.empty()) {
    const Found found = batch_.find(Family::kData, encoded_key, bytes);
    if (found == Found::kErased) return std::optional<Record>();
    if (found == Found::kPut) {
      scratch_.assign(bytes);  // the batch moves its memory when it grows
      FLUX_TRY(const Record record, read_record(scratch_));
      return std::optional<Record>(record);
    }
  }
  FLUX_TRY(const bool exists, get_stored(Family::kData, encoded_key, pinned_));
  if (!exists) return std::optional<Record>();
  FLUX_TRY(const Record record, read_record(pinned_.view()));
  return std::optional<Record>(record);
}

Result<bool> Draft::get_of_snapshot(Family family, std::string_view key, engine::PinnedValue& value) {
  struct Copy : engine::PinnedValue::Pin {
    std::string bytes;
  };
  auto copy = std::make_unique<Copy>();
  Result<bool> exists = snapshot_->get(family, key, copy->bytes);
  value.point_at(copy->bytes);
  value.pin() = std::move(copy);
  return exists;
}

Status Draft::get_many_of_snapshot(std::span<engine::Lookup> lookups, size_t bytes_max) {
  size_t bytes = 0;
  for (engine::Lookup& lookup : lookups) {
    FLUX_TRY(lookup.found, get_of_snapshot(lookup.family, lookup.key, lookup.value));
    if ((bytes += lookup.value.size()) > bytes_max) return engine::values_too_large(bytes_max);
  }
  return {};
}

void Draft::tell(std::string_view encoded_key, const Record* record, const Record* old, std::string_view edits,
                 bool keeps_parts) {
  for (ChangeSink* const sink : sinks_) {
    if (!sink->listens()) continue;
    sink->on_change(*this, {.encoded_key = encoded_key,
                            .record = record,
                            .old = old,
                            .version = version_,
                            .cause = cause_,
                            .edits = edits,
                            .event = cause_ == api::ChangeCause::kOperation ? event_ : std::string_view(),
                            .keeps_parts = keeps_parts});
  }
}

void Draft::tell_cleared(std::string_view low, std::string_view high) {
  for (ChangeSink* const sink : sinks_) {
    if (sink->listens()) sink->on_clear(*this, low, high, place());
  }
}

void Draft::store(std::string_view encoded_key, const Record& record, const std::optional<Record>& old,
                  std::string_view edits) {
  meter().count_record(record.value.size());
  tell(encoded_key, &record, old ? &*old : nullptr, edits);
  const auto is_mortal = [](const Record& each) { return each.deadline || each.first_field_deadline != types::kNever; };
  const bool was_mortal = old && is_mortal(*old);
  if (!old || was_mortal) erasures_.note_created(record.version);
  if (old && old->is_spread) release_parts(encoded_key, *old, &record);
  if (was_mortal || is_mortal(record)) {
    const std::optional<WallMillis> due = record.due(), old_due = old ? old->due() : std::nullopt;
    if (old_due && old_due != due) batch_.erase(Family::kExpiry, expiry_key(*old_due, encoded_key));
    if (due && due != old_due) {
      batch_.put(Family::kExpiry, expiry_key(*due, encoded_key), {});
      earliest_deadline_ = std::min(earliest_deadline_, *due);
    }
  }
  if (old && record.value.data() == old->value.data() && replace_header(encoded_key, record)) [[unlikely]]
    return;
  record_.clear();
  append_record(record_, record);
  const Existed existed = old ? Existed::kYes : Existed::kNo;
  if (may_put_now() && engine_.put_now(Family::kData, encoded_key, record_, existed)) {
    if (!old) count_in_keyspace(encoded_key, 1);
    return;
  }
  // Each SETBIT would otherwise leave a copy of its bitmap in the batch.
  if (record_.size() >= 1_KiB && batch_.overwrite(Family::kData, encoded_key, record_)) return;
  const bool is_large_hash = record.type == api::ValueType::kHash && record_.size() >= 1_KiB;
  const bool changes_often =
      (record.type > api::ValueType::kHash || record.is_spread || is_large_hash) && !batch_.empty();
  changes_often ? batch_.put_again(Family::kData, encoded_key, record_, existed)
                : batch_.put(Family::kData, encoded_key, record_, existed);
  has_put_data_ = true;
  if (!old) count(encoded_key, 1);
}

// The engine recognizes its own bytes, so the batch has no change of the key then.
bool Draft::replace_header(std::string_view encoded_key, const Record& record) {
  if (is_speculative_ || record.value.size() < 2_KiB) return false;
  Record header = record;
  header.value = {};
  record_.clear();
  append_record(record_, header);
  return engine_.replace_front(Family::kData, encoded_key, record_, record.value);
}

void Draft::erase(std::string_view encoded_key, const Record& old, bool keeps_parts) {
  tell(encoded_key, nullptr, &old, {}, keeps_parts);
  if (cause_ != api::ChangeCause::kMove) erasures_.note_erased(encoded_key, old.version);
  if (old.is_spread && !keeps_parts) release_parts(encoded_key, old, nullptr);
  if (old.due()) batch_.erase(Family::kExpiry, expiry_key(*old.due(), encoded_key));
  batch_.erase(Family::kData, encoded_key, Existed::kYes);
  count(encoded_key, -1);
}

void Draft::erase_all_data() {
  erasures_.note_range_erased();
  batch_.erase_range(Family::kData, {}, {}, count());
  batch_.erase_range(Family::kExpiry, {}, {});
  batch_.erase_range(Family::kParts, {}, {});
  erase_raw_range(Family::kMeta, kCountPrefix, api::after_prefix(kCountPrefix));
  all_erased_ = true;
  count_delta_ = 0;
  keyspace_deltas_.clear();
  tell_cleared({}, {});
}

Result<uint64_t> Draft::erase_data(std::string_view low, std::string_view high) {
  if (cause_ != api::ChangeCause::kMove) erasures_.note_range_erased();
  if (is_speculative_) {  // nothing finds the deadlines and parts of keys that are gone
    batch_.erase_range(Family::kData, low, high);
    return uint64_t{0};
  }
  FLUX_RETURN_IF_ERROR(erase_deadlines(low, high));
  FLUX_RETURN_IF_ERROR(erase_parts_of_range(low, high));
  uint64_t erased = 0;
  std::string key;
  Record record;
  // Each keyspace has a count of its own.
  for (std::string from(low);;) {
    FLUX_TRY(const bool more, Walk(*this, from, high).next(key, record));
    if (!more) break;
    const std::optional<api::KeyspaceRef> keyspace = api::keyspace_at(key);
    const api::KeyRange part = keyspace ? api::within(*keyspace, from, high) : api::KeyRange{from, std::string(high)};
    FLUX_TRY(const uint64_t keys, count_data(part.start, part.end));
    batch_.erase_range(Family::kData, part.start, part.end, keys);
    count(key, -static_cast<int64_t>(keys));
    erased += keys;
    if (part.end.empty() || part.end == high) break;
    from = part.end;
  }
  tell_cleared(low, high);
  return erased;
}

Result<uint64_t> Draft::count_data(std::string_view low, std::string_view high) {
  int64_t change = 0;
  bool has_range = false;
  for (size_t i = 0; i < batch_.size(); ++i) {
    const engine::Batch::Change each = batch_.change(i);
    if (each.family != Family::kData) continue;
    if (each.kind == engine::Batch::Kind::kEraseRange) {
      has_range = has_range || ((high.empty() || each.key < high) && (each.value.empty() || low < each.value));
      continue;
    }
    if (!is_within(each.key, low, high)) continue;
    if (each.kind == engine::Batch::Kind::kPut && each.existed == Existed::kNo) ++change;
    if (each.kind == engine::Batch::Kind::kErase) --change;
  }
  if (!has_range) {
    FLUX_TRY(const uint64_t stored, count_stored(low, high));
    return stored + static_cast<uint64_t>(change);
  }
  uint64_t keys = 0;
  std::string key;
  Record record;
  for (Walk walk(*this, low, high);; ++keys) {
    FLUX_TRY(const bool more, walk.next(key, record));
    if (!more) return keys;
  }
}

// An engine with a disk reads each key, which must be counted as work.
Result<uint64_t> Draft::count_stored(std::string_view low, std::string_view high) {
  if (!engine_.reads_disk() || (low.empty() && high.empty())) return engine_.count_range(Family::kData, low, high);
  const std::unique_ptr<engine::Snapshot> snapshot = engine_.snapshot();
  const std::unique_ptr<engine::Iterator> it = snapshot->iterate(Family::kData, low, high);
  uint64_t keys = 0;
  for (; it->valid(); it->next(), ++keys) {
    if (!meter().count_record(it->value().size())) return types::WorkMeter::stopped();
  }
  FLUX_RETURN_IF_ERROR(it->status());
  return keys;
}

Status Draft::erase_deadlines(std::string_view low, std::string_view high) {
  const uint64_t deadlines = engine_.approximate_count(Family::kExpiry, {}, {});
  if (deadlines / 8 > engine_.approximate_count(Family::kData, low, high)) {
    // There are much fewer keys in the range than deadlines.
    std::string key;
    Record record;
    for (Walk walk(*this, low, high);;) {
      FLUX_TRY(const bool more, walk.next(key, record));
      if (!more) return {};
      if (record.due()) batch_.erase(Family::kExpiry, expiry_key(*record.due(), key));
    }
  }
  std::vector<std::string> fresh;  // deadlines that this round has put
  for (size_t i = 0; i < batch_.size(); ++i) {
    const engine::Batch::Change each = batch_.change(i);
    if (each.kind == engine::Batch::Kind::kPut && each.family == Family::kExpiry) fresh.emplace_back(each.key);
  }
  for (const std::string& entry : fresh) {
    if (is_within(std::string_view(entry).substr(sizeof(uint64_t)), low, high)) batch_.erase(Family::kExpiry, entry);
  }
  return erase_stored_deadlines(low, high);
}

// The erasures pass the batch by, because the next lookup in it would index all of them without a pause.
Status Draft::erase_stored_deadlines(std::string_view low, std::string_view high) {
  constexpr size_t kLongRow = 64;  // of entries, which are erased as a range
  std::vector<std::string> row;
  engine::Batch piece;
  for (auto it = engine_.iterate(Family::kExpiry, {}, {});; it->next()) {
    if (!meter().count()) return types::WorkMeter::stopped();
    const bool has_ended = !it->valid();
    if (!has_ended && is_within(it->key().substr(sizeof(uint64_t)), low, high)) {
      if (row.size() < kLongRow) row.emplace_back(it->key());
      continue;
    }
    if (has_ended) FLUX_RETURN_IF_ERROR(it->status());
    if (row.size() == kLongRow) {
      piece.erase_range(Family::kExpiry, row.front(), has_ended ? std::string_view() : it->key());
    } else {
      for (const std::string& entry : row) piece.erase(Family::kExpiry, entry);
    }
    row.clear();
    if (has_ended || piece.size() >= portion(kPieceChanges, 4)) {
      meter().count(4 * piece.size());
      FLUX_RETURN_IF_ERROR(engine_.write_part(std::exchange(piece, {})));
    }
    if (has_ended) return {};
  }
}

uint64_t Draft::count() const {
  const uint64_t before = all_erased_ ? 0 : engine_.count();
  return before + static_cast<uint64_t>(count_delta_);
}

Result<std::optional<std::string>> Draft::get_raw(Family family, std::string_view key) {
  std::string_view bytes;
  if (!batch_.empty()) {
    const Found found = batch_.find(family, key, bytes);
    if (found == Found::kErased) return std::optional<std::string>();
    if (found == Found::kPut) return std::optional<std::string>(bytes);
  }
  engine::PinnedValue value;
  FLUX_TRY(const bool exists, get_stored(family, key, value));
  if (!exists) return std::optional<std::string>();
  return std::optional<std::string>(value.view());
}

std::string Draft::new_generation() {
  if (!generations_of_ && std::exchange(generation_version_, version_) != version_) generation_count_ = 0;
  std::string generation;
  append_u64_ordered(generation, generations_of_.value_or(version_).value());
  Encoder(generation).varint(generation_count_++);
  return generation;
}

void Draft::tell_part(std::string_view encoded_key, std::string_view part_key, bool is_prefix,
                      std::optional<std::string_view> value) {
  const PartChange change{.encoded_key = encoded_key, .part_key = part_key, .is_prefix = is_prefix, .value = value};
  for (ChangeSink* const sink : sinks_) {
    if (sink->listens()) sink->on_part_change(*this, change);
  }
}

// The sink of a transaction over groups keeps each part, so a large value would be here twice.
inline bool Draft::share_part(std::string_view encoded_key, std::string_view part_key, std::string_view value) {
  constexpr size_t kSharedBytesMin = 2_KiB;
  if (!generations_of_ || value.size() < kSharedBytesMin) return false;
  const SharedBytes bytes{std::string(value)};
  sinks_.front()->on_part_change(*this,
                                 {.encoded_key = encoded_key, .part_key = part_key, .value = value, .shared = bytes});
  batch_.put_shared(Family::kParts, part_key, bytes);
  fresh_parts_.emplace(part_key);
  return true;
}

void Draft::put_part(std::string_view encoded_key, std::string_view part_key, std::string_view value) {
  meter().count_record(value.size());
  if (share_part(encoded_key, part_key, value)) return;
  tell_part(encoded_key, part_key, false, value);
  batch_.put(Family::kParts, part_key, value);
  fresh_parts_.emplace(part_key);
}

void Draft::put_page(std::string_view encoded_key, std::string_view part_key, std::string_view value) {
  meter().count_record(value.size());
  if (share_part(encoded_key, part_key, value)) return;
  tell_part(encoded_key, part_key, false, value);
  if (may_put_now() && engine_.put_now(Family::kParts, part_key, value, Existed::kUnknown)) return;
  batch_.put_again(Family::kParts, part_key, value);
  if (!fresh_parts_.contains(part_key)) fresh_parts_.emplace(part_key);
}

Result<bool> Draft::get_part(std::string_view part_key, std::string& value) {
  if (!meter().count_record(0)) return types::WorkMeter::stopped();
  std::string_view bytes;
  const Found found = batch_.empty() ? Found::kNothing : batch_.find(Family::kParts, part_key, bytes);
  if (found == Found::kErased) return false;
  if (found == Found::kNothing) {
    FLUX_TRY(const bool exists, get_stored(Family::kParts, part_key, pinned_part_));
    if (!exists) return false;
    bytes = pinned_part_.view();
  }
  value = bytes;
  meter().count(value.size() / types::WorkMeter::kStepBytes);
  return true;
}

void Draft::erase_part(std::string_view encoded_key, std::string_view part_key) {
  meter().count_record(0);
  tell_part(encoded_key, part_key, false);
  batch_.erase(Family::kParts, part_key);
}

void Draft::erase_parts(std::string_view encoded_key, std::string_view prefix, bool were_many) {
  tell_part(encoded_key, prefix, true);
  if (generations_of_) return;  // no record names them any more, and their group erases them
  if (were_many) return batch_.erase_range(Family::kParts, prefix, api::after_prefix(prefix));
  erase_part_keys(prefix, api::after_prefix(prefix));
}

void Draft::release_parts(std::string_view encoded_key, const Record& old, const Record* record) {
  if (cause_ == api::ChangeCause::kMove) return;
  if (record != nullptr && record->is_spread) {
    const Result<CollectionHead> before = read_head(old), after = read_head(*record);
    if (before.ok() && after.ok() && before->body == after->body) return;  // the new record takes the parts over
  }
  const std::string prefix = parts_prefix(encoded_key, old);
  if (prefix.empty()) return;
  erase_parts(encoded_key, prefix, types::Pages::summary_of(old).parts_ever > kFewParts);
}

Status Draft::erase_parts_of_range(std::string_view low, std::string_view high) {
  if (is_between_homes(low) && is_between_homes(high)) {
    const api::KeyRange parts = parts_range(low, high);
    erase_part_keys(parts.start, parts.end);
    return {};
  }
  std::string key;
  Record record;
  for (Walk walk(*this, low, high);;) {
    FLUX_TRY(const bool more, walk.next(key, record));
    if (!more) return {};
    if (record.is_spread) FLUX_RETURN_IF_ERROR(read_head(record).status());
    const std::string prefix = parts_prefix(key, record);
    if (!prefix.empty()) erase_part_keys(prefix, api::after_prefix(prefix));
  }
}

void Draft::erase_part_keys(std::string_view low, std::string_view high) {
  std::vector<std::string> keys;
  const Status listed = walk_parts(low, high, [&](std::string_view key, std::string_view) {
    keys.emplace_back(key);
    return keys.size() <= kFewParts;
  });
  if (!listed.ok() || keys.size() > kFewParts) return batch_.erase_range(Family::kParts, low, high);
  for (const std::string& key : keys) batch_.erase(Family::kParts, key);
}

Status Draft::walk_parts(std::string_view low, std::string_view high, PartVisitor visit) {
  const std::unique_ptr<engine::Iterator> stored = iterate_stored(Family::kParts, low, high);
  for (auto fresh = fresh_parts_.lower_bound(low);;) {
    const bool has_fresh = fresh != fresh_parts_.end() && is_within(*fresh, low, high);
    if (!has_fresh && !stored->valid()) break;
    const bool is_stored = stored->valid() && (!has_fresh || stored->key() <= *fresh);
    const std::string_view key = is_stored ? stored->key() : std::string_view(*fresh);
    std::string_view value;
    const Found found = batch_.empty() ? Found::kNothing : batch_.find(Family::kParts, key, value);
    if (found == Found::kNothing && is_stored) value = stored->value();
    if (!meter().count_record(value.size())) return types::WorkMeter::stopped();
    if (found != Found::kErased && !visit(key, value)) break;
    if (has_fresh && key == *fresh) ++fresh;
    if (is_stored) stored->next();
  }
  return stored->status();
}

Draft::Walk::Walk(Draft& draft, std::string_view low, std::string_view high, bool is_erased)
    : draft_(draft), stored_(draft.iterate_stored(Family::kData, is_erased ? high : low, high)) {
  for (size_t i = 0; draft.has_put_data_ && i < draft.batch_.size(); ++i) {
    const engine::Batch::Change change = draft.batch_.change(i);
    const bool put = change.kind == engine::Batch::Kind::kPut && change.family == Family::kData;
    if (put && is_within(change.key, low, high)) fresh_.emplace(change.key);
  }
}

Result<bool> Draft::Walk::next(std::string& encoded_key, Record& record) {
  while (stored_->valid() || !fresh_.empty()) {
    if (!stored_->valid() || (!fresh_.empty() && *fresh_.begin() < stored_->key())) {
      encoded_key = std::move(fresh_.extract(fresh_.begin()).value());
    } else {
      encoded_key = stored_->key();
      fresh_.erase(encoded_key);
      stored_->next();
    }
    FLUX_TRY(const std::optional<Record> found, draft_.find(encoded_key));
    if (!found) continue;  // erased in this round
    record = *found;
    return true;
  }
  FLUX_RETURN_IF_ERROR(stored_->status());
  return false;
}

void Draft::count(std::string_view encoded_key, int64_t change) {
  count_delta_ += change;
  count_in_keyspace(encoded_key, change);
}

void Draft::count_in_keyspace(std::string_view encoded_key, int64_t change) {
  const std::optional<api::KeyspaceRef> keyspace = api::keyspace_at(encoded_key);
  if (keyspace && !keyspace->is_default()) keyspace_deltas_[keyspace->id] += change;
}

Status Draft::write_counts() {
  for (const auto& [id, change] : std::exchange(keyspace_deltas_, {})) {
    const std::string key = count_key(id);
    FLUX_TRY(const std::optional<std::string> before, get_raw(Family::kMeta, key));
    FLUX_TRY(const uint64_t count, before ? read_count(*before) : Result<uint64_t>(0));
    const uint64_t after = count + static_cast<uint64_t>(change);
    after == 0 ? erase_raw(Family::kMeta, key) : put_raw(Family::kMeta, key, encode_count(after));
  }
  return {};
}

Status Draft::write() {
  Status status = failure_.ok() ? engine_.write(std::move(batch_)) : failure_;
  begin();
  return status;
}

Status Draft::write_batch_part() {
  Status status = !failure_.ok() ? failure_ : is_large() ? write_in_pieces() : engine_.write_part(std::move(batch_));
  begin();
  return status;
}

Status Draft::write_in_pieces() {
  for (; !fresh_parts_.empty(); meter().count()) fresh_parts_.erase(fresh_parts_.begin());
  engine::Batch piece;
  for (size_t i = 0; i < batch_.size(); ++i) {
    piece.add(batch_.change(i));
    if (i + 1 < batch_.size() && piece.size() < portion(kPieceChanges, 4) && piece.bytes() < kPieceBytes) continue;
    meter().count(4 * piece.size() + piece.bytes() / types::WorkMeter::kStepBytes);
    FLUX_RETURN_IF_ERROR(engine_.write_part(std::exchange(piece, {})));
  }
  return {};
}

void Draft::drop() {
  failure_ = {};
  generation_count_ = 0;
  keyspace_deltas_.clear();
  begin();
}

inline void Draft::begin() {
  batch_.clear();
  if (!fresh_parts_.empty()) fresh_parts_.clear();
  if (record_.capacity() > kPieceBytes) std::string().swap(record_);
  reset_counts();
}

}  // namespace flux::kv
