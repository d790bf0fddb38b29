#include "kv/indexes.h"

#include <algorithm>

#include "api/command_scope.h"
#include "base/planted.h"
#include "base/probe.h"
#include "kv/string_history.h"
#include "types/byte_string.h"

namespace flux::kv {

using engine::Family;

namespace {

constexpr std::string_view kIndexPrefix = "index/";
constexpr size_t kIndexIdBytes = sizeof(api::IndexId);
// The destination makes further rows of a key by itself.
constexpr size_t kMovedRowBytesMax = 1_MiB;
// More keys share a unique value only in an index whose creation will fail.
constexpr size_t kHoldersMax = 100;

std::string state_key(api::IndexId id) { return std::string(kIndexPrefix) + index::id_bytes(id); }

Result<std::optional<index::Row>> stored_row(Draft& draft, std::string_view row_key) {
  FLUX_TRY(const std::optional<std::string> bytes, draft.get_raw(Family::kIndex, row_key));
  if (!bytes) return std::optional<index::Row>();
  FLUX_TRY(index::Row row, index::read_row(*bytes));
  return std::optional(std::move(row));
}

// Writes the difference between the stored row and the new one.
Status set_row(Draft& draft, api::IndexId id, std::string_view encoded_key, const std::optional<index::Row>& row) {
  const std::string row_key = rows_prefix(id).append(encoded_key);
  FLUX_TRY(const std::optional<index::Row> old, stored_row(draft, row_key));
  if (old == row) return {};
  const index::Row none, &before = old ? *old : none, &after = row ? *row : none;
  const auto entry_of = [&](const std::string& term) { return entries_prefix(id).append(term).append(encoded_key); };
  for (const index::Row::Term& term : before.terms) {
    if (!after.has(term.bytes)) draft.erase_raw(Family::kIndex, entry_of(term.bytes));
  }
  for (const index::Row::Term& term : after.terms) {
    if (!before.has(term.bytes)) draft.put_raw(Family::kIndex, entry_of(term.bytes), write_fields(term.bytes.size()));
  }
  row ? draft.put_raw(Family::kIndex, row_key, write_fields(*row)) : draft.erase_raw(Family::kIndex, row_key);
  return {};
}

void erase_all_rows(Draft& draft, api::IndexId id) {
  draft.erase_raw_range(Family::kIndex, entries_prefix(id), api::after_prefix(rows_prefix(id)));
}

}  // namespace

Result<IndexEntry> read_index_entry(std::string_view key, std::string_view value) {
  FLUX_TRY(const size_t size, read_fields<size_t>(value, "an entry of an index"));
  key.remove_prefix(std::min(key.size(), kIndexIdBytes + 1));
  if (size == 0 || size >= key.size()) return Status(ErrorCode::kCorruption, "an entry of an index has no key");
  return IndexEntry{.term = key.substr(0, size), .encoded_key = key.substr(size)};
}

Status Indexes::load() {
  states_.clear();
  changed_.clear();
  costly_.clear();
  cleared_.clear();
  const auto it = engine_.iterate(Family::kMeta, kIndexPrefix, api::after_prefix(kIndexPrefix));
  for (; it->valid(); it->next()) {
    FLUX_TRY(const IndexState state, read_fields<IndexState>(it->value(), "the state of an index"));
    states_.emplace(state.definition.id, state);
  }
  note_states_changed();
  dirty_.mark_all();
  return it->status();
}

void Indexes::note_states_changed() {
  set_listens(!states_.empty());
  has_unique_ =
      std::ranges::any_of(states_, [](const auto& each) { return each.second.definition.has_unique_field(); });
  dirty_.keep_only([this](api::IndexId id) { return states_.contains(id); });
}

const IndexState* Indexes::find(api::IndexId id) const {
  const auto found = states_.find(id);
  return found != states_.end() ? &found->second : nullptr;
}

void Indexes::put(Draft& draft, IndexState state) {
  const api::IndexId id = state.definition.id;
  if (state.unbuilt.empty()) state.has_unbuilt_arrivals = false;
  if (state.definition.is_derived()) dirty_.note_begun(id);
  draft.put_raw(Family::kMeta, state_key(id), write_fields(state));
  states_[id] = std::move(state);
  note_states_changed();
}

void Indexes::remove(Draft& draft, api::IndexId id) {
  states_.erase(id);
  draft.erase_raw(Family::kMeta, state_key(id));
  erase_all_rows(draft, id);
  note_states_changed();
}

// --- Rows ------------------------------------------------------------------------------------------------------------

void Indexes::on_change(Draft& draft, const Change& change) {
  const auto is_concerned = [&](const auto& each) {
    const api::IndexDefinition& index = each.second.definition;
    const auto has_type = [&](const Record* record) { return record != nullptr && index::has_type_of(index, *record); };
    return (has_type(change.record) || has_type(change.old)) && index.covers(change.encoded_key);
  };
  if (is_planted("index_keeps_deleted_keys") && change.record == nullptr) return;
  bool has_rows = false;
  for (const auto& each : states_) {
    if (!is_concerned(each)) continue;
    each.second.definition.is_derived() ? dirty_.mark(each.first, change.encoded_key) : void(has_rows = true);
  }
  if (has_rows && !follow(draft, change)) changed_.emplace(change.encoded_key);
}

// At later changes with one version, a transaction may have written the parts of still later ones.
bool Indexes::follow(Draft& draft, const Change& change) {
  if (!types::has_splices(change.edits) || !is_in_place(change) || !change.record->is_document) return false;
  if (change.old->version == change.version || changed_.contains(change.encoded_key)) return false;
  if (const auto costly = costly_.find(change.encoded_key); costly != costly_.end() && costly->second) return false;
  for (const auto& [id, state] : with_rows()) {
    const api::IndexDefinition& index = state.definition;
    if (!index.covers(change.encoded_key) || !index::has_type_of(index, *change.record)) continue;
    const Result<std::optional<index::Row>> old = stored_row(draft, rows_prefix(id).append(change.encoded_key));
    if (!old.ok() || !*old) return false;
    const std::optional<index::Row> row = index::row_after(
        index, draft, {change.encoded_key, *change.old, *change.record, change.edits}, **old, read_bytes_);
    if (!row || !set_row(draft, id, change.encoded_key, row).ok()) return false;
  }
  FLUX_PROBE("an index follows the change of a large document");
  return true;
}

void Indexes::on_clear(Draft&, std::string_view low, std::string_view high, Version) {
  if (is_planted("index_ignores_flushes")) return;
  cleared_.push_back({std::string(low), std::string(high)});
  dirty_.mark_range(low, high);
}

void Indexes::end_request(Draft& draft) {
  if (changed_.empty() && cleared_.empty()) return;
  if (Status status = update_rows(draft); !status.ok()) draft.fail(std::move(status));
  changed_.clear();
  cleared_.clear();
}

void Indexes::catch_up(Draft& draft) {
  for (const auto& [key, is_behind] : std::exchange(costly_, {})) {
    if (is_behind) changed_.insert(key);
  }
  end_request(draft);
  costly_.clear();
}

Status Indexes::update_rows(Draft& draft) {
  constexpr size_t kCostlyBytesMin = 16_KiB;
  for (const auto& [id, state] : with_rows()) {
    if (!cleared_.empty()) FLUX_RETURN_IF_ERROR(erase_cleared(draft, state.definition));
  }
  for (const std::string& key : changed_) {
    if (const auto costly = costly_.find(key); costly != costly_.end()) {
      costly->second = true;
      continue;
    }
    const size_t before = read_bytes_;
    for (const auto& [id, state] : with_rows()) {
      if (state.definition.covers(key)) FLUX_RETURN_IF_ERROR(refresh(draft, state.definition, key));
    }
    if (read_bytes_ - before >= kCostlyBytesMin) costly_.emplace(key, false);
  }
  return {};
}

Status Indexes::refresh(Draft& draft, const api::IndexDefinition& index, std::string_view encoded_key) {
  FLUX_TRY(const std::optional<Record> record, draft.find(encoded_key));
  if (!record) return set_row(draft, index.id, encoded_key, std::nullopt);
  FLUX_TRY(const std::optional<index::Row> row, index::row_of(index, draft, encoded_key, *record, &read_bytes_));
  return set_row(draft, index.id, encoded_key, row);
}

Status Indexes::erase_cleared(Draft& draft, const api::IndexDefinition& index) {
  std::vector<api::KeyRange> ranges;
  for (const api::KeyRange& each : cleared_) ranges.push_back(api::within(index.keyspace, each.start, each.end));
  const index::Ranges cleared = index::unite(std::move(ranges));
  if (cleared.empty()) return {};
  const std::string prefix = rows_prefix(index.id);
  const auto rows_in = [&](const api::KeyRange& range) {
    return engine_.iterate(Family::kIndex, prefix + range.start, prefix + range.end);
  };
  bool has_other_rows = false;
  for (const api::KeyRange& range : index::subtract({api::keyspace_range(index.keyspace)}, cleared)) {
    const auto row = rows_in(range);
    FLUX_RETURN_IF_ERROR(row->status());
    has_other_rows = has_other_rows || row->valid();
  }
  if (!has_other_rows) return erase_all_rows(draft, index.id), Status();
  FLUX_PROBE("a part of an index is erased");
  for (const api::KeyRange& range : cleared) {
    const auto row = rows_in(range);
    for (; row->valid(); row->next())
      FLUX_RETURN_IF_ERROR(set_row(draft, index.id, row->key().substr(prefix.size()), std::nullopt));
    FLUX_RETURN_IF_ERROR(row->status());
  }
  return {};
}

// --- Moves -----------------------------------------------------------------------------------------------------------

Result<size_t> Indexes::export_rows(Draft& draft, ChunkItem& item) const {
  size_t bytes = 0;
  if (states_.empty() || item.is_part) return bytes;
  FLUX_TRY(const Record record, read_record(*item.record));
  for (const auto& [id, state] : with_rows()) {
    const api::IndexDefinition& index = state.definition;
    if (!record.is_spread || !index::has_type_of(index, record) || !index.covers(item.key)) continue;
    if (bytes > kMovedRowBytesMax) break;
    // The stored row may be unbuilt.
    FLUX_TRY(const std::optional<index::Row> row, index::row_of(index, draft, item.key, record));
    bytes += kIndexIdBytes + (item.rows[id] = row ? write_fields(*row) : "").size();
  }
  return bytes;
}

Status Indexes::import_rows(Draft& draft, const ChunkItem& item, const Record& record, const api::KeyRange& shard) {
  if (states_.empty() || !record.is_spread) return {};
  changed_.erase(item.key);
  for (const auto& [id, state] : with_rows()) {
    const api::IndexDefinition& index = state.definition;
    if (!index.covers(item.key)) continue;
    const auto sent = item.rows.find(id);
    std::optional<index::Row> row;
    if (sent != item.rows.end() && !sent->second.empty()) {
      FLUX_TRY(row, index::read_row(sent->second));
    }
    FLUX_RETURN_IF_ERROR(set_row(draft, id, item.key, row));
    if (sent != item.rows.end() || !index::has_type_of(index, record)) continue;
    if (state.has_unbuilt_arrivals && index::contains(state.unbuilt, item.key)) continue;
    FLUX_PROBE("a key arrives without its row");
    index::Ranges unbuilt = state.unbuilt;
    unbuilt.push_back(api::within(index.keyspace, item.key, shard.end));
    put(draft, {index, index::unite(std::move(unbuilt)), true});
  }
  return {};
}

// --- Unique fields ---------------------------------------------------------------------------------------------------

bool Indexes::is_guarded(api::KeyspaceRef keyspace, std::string_view key) const {
  return has_unique_ && std::ranges::any_of(states_, [&](const auto& each) {
           const api::IndexDefinition& index = each.second.definition;
           return index.keyspace == keyspace && index.has_prefix_of(key) && index.has_unique_field();
         });
}

// A restore loads what was unique in its backup.
bool Indexes::needs_claims(api::KeyspaceRef keyspace, const api::Command& command) const {
  if (api::erases_only({&command, 1}) || std::holds_alternative<api::Load>(command)) return false;
  const api::CommandScope scope = api::scope_of(command);
  return std::ranges::any_of(scope.keys(), [&](const api::KeyAccess& each) {
    return each.access == api::Access::kWrite && is_guarded(keyspace, each.key);
  });
}

bool Indexes::needs_claims(const api::DecodedRequest& request) const {
  return std::ranges::any_of(request.commands, [&](const auto& each) { return needs_claims(request.keyspace, each); });
}

Result<std::vector<std::string>> Indexes::claims_of(Draft& draft, std::string_view encoded_key, WallMillis now) const {
  std::vector<std::string> claims;
  for (const auto& [id, state] : with_rows()) {
    if (!state.definition.has_unique_field() || !state.definition.covers(encoded_key)) continue;
    FLUX_TRY(const std::optional<index::Row> row, stored_row(draft, rows_prefix(id).append(encoded_key)));
    if (row) index::append_claims(state.definition, *row, now, claims);
  }
  return claims;
}

const IndexState* Indexes::index_of_claim(std::string_view claim) const {
  const auto found = std::ranges::find_if(states_, [claim](const auto& each) {
    return claim.substr(index::kClaimPrefix.size()).starts_with(index::id_bytes(each.first));
  });
  return found != states_.end() ? &found->second : nullptr;
}

Result<std::vector<std::string>> Indexes::holders_of(std::string_view claim) const {
  std::vector<std::string> keys;
  const IndexState* const state = index_of_claim(claim);
  if (state == nullptr) return keys;
  const std::string prefix = entries_prefix(state->definition.id).append(index::term_of(claim));
  const auto entry = engine_.iterate(Family::kIndex, prefix, api::after_prefix(prefix));
  for (; entry->valid() && keys.size() < kHoldersMax; entry->next())
    keys.emplace_back(entry->key().substr(prefix.size()));
  FLUX_RETURN_IF_ERROR(entry->status());
  return keys;
}

}  // namespace flux::kv
