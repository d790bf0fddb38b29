#include "kv/derived_index.h"

#include "base/planted.h"
#include "base/portion.h"
#include "base/probe.h"
#include "kv/snapshot_store.h"

namespace flux::kv {
namespace {

constexpr size_t kAbsorbedOfStep = 16;
constexpr size_t kScannedOfStep = 512;  // of keys that the index does not cover, or that are gone

}  // namespace

Result<std::optional<Record>> IndexView::find(std::string_view encoded_key) {
  FLUX_TRY(const bool exists, snapshot->get(engine::Family::kData, encoded_key, bytes_));
  if (!exists) return std::optional<Record>();
  FLUX_TRY(const Record record, read_record(bytes_));
  return std::optional(record);
}

Result<std::optional<search::Document>> IndexView::document_of(std::string_view encoded_key, const Record& record,
                                                               std::optional<size_t> only) const {
  if (may_lack_parts(encoded_key, record)) return std::optional<search::Document>();
  SnapshotStore store(*snapshot);
  return search::read_document(index_, store, encoded_key, record, clock, only);
}

Result<search::FieldValues> IndexView::read(std::string_view encoded_key, size_t place) {
  FLUX_TRY(const std::optional<Record> record, find(encoded_key));
  if (!record) return search::FieldValues();
  FLUX_TRY(std::optional<search::Document> document, document_of(encoded_key, *record, place));
  return document ? std::move(document->fields[place]) : search::FieldValues();
}

void DerivedIndex::advance(const IndexView& view, Dirt dirt) {
  // After a repair of the clock, keys and fields may live again.
  if (view.clock < std::exchange(clock_, view.clock)) dirt.add({}, {});
  if (view.served != served_) {
    for (const api::KeyRange& range : index::subtract(view.served, served_)) {
      if (has_skipped_values_ && !is_planted("search_forgets_moved_values")) dirt.add(range.start, range.end);
    }
    index_.serve(served_ = view.served);
  }
  for (const api::KeyRange& range : std::exchange(dirt.ranges, {})) backlog_.add(range.start, range.end);
  // The scan will come to these. It may have to wait for memory, so a key that frees some does not wait for it.
  std::erase_if(dirt.keys,
                [this](const std::string& key) { return index::contains(backlog_.ranges, key) && !index_.has(key); });
  backlog_.add(std::move(dirt));
}

bool DerivedIndex::equals(const IndexView& view) const {
  return backlog_.empty() && view.clock >= clock_ && view.served == served_ && !is_key_due(view.clock);
}

// Keys and ranges take turns, so that a flood of writes does not stop a build.
Status DerivedIndex::absorb(IndexView& view, bool may_grow) {
  for (size_t left = portion(kAbsorbedOfStep); left > 0; --left) {
    if (!backlog_.keys.empty()) {
      FLUX_RETURN_IF_ERROR(absorb_key(view, *backlog_.keys.begin()));
      backlog_.keys.erase(backlog_.keys.begin());
    } else if (is_key_due(view.clock)) {
      FLUX_RETURN_IF_ERROR(absorb_key(view, std::string(index_.first_due()->second)));
    }
  }
  if (backlog_.ranges.empty()) return {};
  const Status status = scan(view, may_grow);
  if (status.ok()) ++scan_steps_;
  // Deletions must go on, because they make room.
  return status.code() == ErrorCode::kOutOfMemory && !backlog_.keys.empty() ? Status() : status;
}

Status DerivedIndex::absorb_key(IndexView& view, std::string_view encoded_key) {
  FLUX_TRY(const std::optional<Record> record, view.find(encoded_key));
  if (record) return put(view, encoded_key, *record);
  ++absorbed_count_;
  return index_.put(encoded_key, std::nullopt), Status();
}

Status DerivedIndex::put(const IndexView& view, std::string_view encoded_key, const Record& record) {
  if (view.may_lack_parts(encoded_key, record)) {
    FLUX_PROBE("a derived index skips a value that is moving");
    has_skipped_values_ = true;
  }
  FLUX_TRY(const std::optional<search::Document> document, view.document_of(encoded_key, record));
  ++absorbed_count_;
  return index_.put(encoded_key, document), Status();
}

// Walks the stored keys and those of the index side by side.
Status DerivedIndex::scan(const IndexView& view, bool may_grow) {
  api::KeyRange& range = backlog_.ranges.front();
  const auto stored = view.snapshot->iterate(engine::Family::kData, range.start, range.end);
  const uint64_t enough = absorbed_count_ + portion(kAbsorbedOfStep);
  for (size_t left = portion(kScannedOfStep); left > 0 && absorbed_count_ < enough; --left) {
    FLUX_RETURN_IF_ERROR(stored->status());
    const std::string end(stored->valid() ? stored->key() : range.end);
    if (const std::vector<std::string> gone = index_.keys_in({range.start, end}, 1); !gone.empty()) {
      index_.put(gone.front(), std::nullopt);
      continue;
    }
    if (!stored->valid()) return backlog_.ranges.erase(backlog_.ranges.begin()), Status();
    range.start = end;
    if (index_.definition().covers(end)) {
      FLUX_TRY(const Record record, read_record(stored->value()));
      if (!may_grow && !index_.has(end) && index::has_type_of(index_.definition(), record))
        return {ErrorCode::kOutOfMemory, "building waits until a node uses less memory than --max-memory"};
      FLUX_RETURN_IF_ERROR(put(view, end, record));
    }
    range.start.push_back('\0');
    stored->next();
  }
  if (range.empty()) backlog_.ranges.erase(backlog_.ranges.begin());
  return {};
}

}  // namespace flux::kv
