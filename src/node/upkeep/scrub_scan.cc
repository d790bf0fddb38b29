#include "node/upkeep/scrub_scan.h"

#include <algorithm>

#include "base/portion.h"
#include "engine/hash.h"

namespace flux::node::scrub {
namespace {

constexpr size_t kSliceBytes = 2_MiB;
// A record costs about as much time as this many bytes.
constexpr size_t kRecordCostBytes = 128;

// Returns whether the stage has ended. Files and entries that were removed meanwhile are no damage.
bool ends_stage(const Result<bool>& outcome, Status& error) {
  if (outcome.status().code() != ErrorCode::kNotFound) error = outcome.status();
  return !outcome.ok() || *outcome;
}

}  // namespace

void Scan::step() {
  budget_bytes_ = portion(kSliceBytes, 8_KiB);
  if (stage_ == Stage::kState && ends_stage(hash_state(), report_.state)) {
    state_.reset();
    stage_ = Stage::kSnapshotFile;
  }
  if (stage_ == Stage::kSnapshotFile && ends_stage(read_snapshot_file(), report_.snapshot_file)) {
    reader_.reset();
    stage_ = Stage::kLog;
  }
  if (stage_ == Stage::kLog && ends_stage(read_log(), report_.log)) stage_ = Stage::kDone;
}

void Scan::spend(size_t record_bytes) { budget_bytes_ -= std::min(budget_bytes_, record_bytes + kRecordCostBytes); }

// Each slice has its own iterator, because one of RocksDB keeps all files that it began with.
Result<bool> Scan::hash_state() {
  for (; family_ < engine::kFamilyCount; ++family_, next_key_.clear()) {
    const engine::Family family = engine::kFamilies.at(family_);
    const std::string low = next_key_;
    const std::unique_ptr<engine::Iterator> it = state_->iterate(family, low, "");
    for (; it->valid(); it->next()) {
      if (budget_bytes_ == 0) {
        next_key_ = it->key();
        return false;
      }
      report_.hash += engine::record_hash(family, it->key(), it->value());
      spend(it->key().size() + it->value().size());
    }
    FLUX_RETURN_IF_ERROR(it->status());
  }
  return true;
}

Result<bool> Scan::read_snapshot_file() {
  if (reader_ == nullptr) {
    FLUX_TRY(report_.snapshot_path, files_.snapshots.newest_path(files_.group));
    FLUX_TRY(reader_, engine::SnapshotReader::open_unverified(files_.fs, report_.snapshot_path));
  }
  for (engine::SnapshotReader::Record record; budget_bytes_ > 0; spend(record.key.size() + record.value.size())) {
    FLUX_TRY(const bool more, reader_->next(record));
    if (!more) return true;
  }
  return false;
}

Result<bool> Scan::read_log() {
  constexpr uint64_t kEntriesMax = 1'024;
  while (files_.log_first <= files_.log_last) {
    if (budget_bytes_ == 0) return false;
    const Index last = std::min(files_.log_last, files_.log_first + kEntriesMax);
    FLUX_TRY(const std::vector<Entry> entries, files_.wal.read(files_.group, files_.log_first, last, budget_bytes_));
    for (const Entry& entry : entries) spend(entry.data.size());
    files_.log_first = files_.log_first + entries.size();
  }
  return true;
}

}  // namespace flux::node::scrub
