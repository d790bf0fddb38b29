#include "engine/rocksdb/rocks_group.h"

#include <rocksdb/sst_file_writer.h>
#include <rocksdb/write_batch.h>

#include <chrono>
#include <optional>
#include <thread>

#include "base/text.h"
#include "engine/rocksdb/layer_file.h"
#include "engine/rocksdb/rocks_iterator.h"
#include "engine/rocksdb/rocks_slice.h"
#include "engine/rocksdb/rocks_status.h"
#include "engine/snapshot_file.h"

namespace flux::engine {
namespace {

constexpr size_t kLoadBatchBytes = 1_MiB;
// RocksDB slows down writes while compactions lag, but not the ingestion of files. So a layer waits, for a limited
// time, while the first level has this many.
constexpr int64_t kFirstLevelFilesMax = 12;
constexpr std::chrono::seconds kCompactionWaitMax{5};

class RocksPin final : public PinnedValue::Pin {
 public:
  rocksdb::PinnableSlice slice;
};

// Returns the pin of `value`, or a new one, without contents.
rocksdb::PinnableSlice& pinned(PinnedValue& value) {
  if (value.pin() == nullptr) value.pin() = std::make_unique<RocksPin>();
  rocksdb::PinnableSlice& slice = static_cast<RocksPin&>(*value.pin()).slice;
  slice.Reset();
  return slice;
}

class RocksSnapshot final : public Snapshot {
 public:
  RocksSnapshot(rocksdb::DB& db, GroupId group, Compactor* compactor, DiskWaits* waits)
      : db_(db), group_(group), compactor_(compactor), waits_(waits), snapshot_(db.GetSnapshot()) {}
  ~RocksSnapshot() override { db_.ReleaseSnapshot(snapshot_); }

  std::unique_ptr<Iterator> iterate(Family family, std::string_view low, std::string_view high) const override {
    return open(family, low, high, Direction::kForward);
  }
  std::unique_ptr<Iterator> iterate_backward(Family family, std::string_view low,
                                             std::string_view high) const override {
    return open(family, low, high, Direction::kBackward);
  }
  Result<bool> get(Family family, std::string_view key, std::string& value) const override {
    std::optional<DiskWaits::Watch> watch;
    if (waits_ != nullptr) watch.emplace(*waits_, family);
    rocksdb::ReadOptions options;
    options.snapshot = snapshot_;
    const rocksdb::Status status = db_.Get(options, slice(RocksKey(group_).of(family, key)), &value);
    if (status.IsNotFound()) return false;
    FLUX_RETURN_IF_ERROR(from_rocks(status, "get"));
    if (waits_ != nullptr) waits_->note_value(value.size());
    return true;
  }

 private:
  std::unique_ptr<Iterator> open(Family family, std::string_view low, std::string_view high,
                                 Direction direction) const {
    std::optional<DiskWaits::Watch> watch;
    if (waits_ != nullptr) watch.emplace(*waits_, family);
    return iterate_rocks(db_, *snapshot_, std::string(RocksKey(group_).of(family, low)),
                         std::string(RocksKey(group_).end_of(family, high)), direction, compactor_, waits_, family);
  }

  rocksdb::DB& db_;
  const GroupId group_;
  Compactor* const compactor_;  // see iterate_rocks()
  DiskWaits* const waits_;      // null: no loop waits for these reads
  const rocksdb::Snapshot* const snapshot_;
};

// After its own lack of space, RocksDB is safe only when it is opened again: its manifest may have either state.
Status as_final(const Status& status) {
  return status.code() == ErrorCode::kNoSpace ? Status(ErrorCode::kIo, status.message()) : status;
}

std::string encoded_count(uint64_t count) {
  std::string value;
  Encoder(value).varint(count);
  return value;
}

}  // namespace

Result<uint64_t> RocksGroup::open() {
  std::string value;
  const rocksdb::Status loading = db_.Get({}, loading_key(group_), &value);
  if (!loading.IsNotFound()) {
    FLUX_RETURN_IF_ERROR(from_rocks(loading, "open"));
    FLUX_RETURN_IF_ERROR(clear());
    return uint64_t{0};
  }
  const rocksdb::Status status = db_.Get({}, count_key(group_), &value);
  if (status.IsNotFound()) return uint64_t{0};
  FLUX_RETURN_IF_ERROR(from_rocks(status, "open"));
  Decoder decoder(value);
  const uint64_t count = decoder.varint();
  FLUX_RETURN_IF_ERROR(decoder.finish("key count"));
  return count;
}

// --- Reading ---------------------------------------------------------------------------------------------------------

Result<bool> RocksGroup::get(Family family, std::string_view key, PinnedValue& value) const {
  const DiskWaits::Watch watch(waits_, family);
  rocksdb::PinnableSlice& found = pinned(value);
  const rocksdb::Status status =
      db_.Get({}, db_.DefaultColumnFamily(), slice(RocksKey(group_).of(family, key)), &found);
  if (status.IsNotFound()) return false;
  FLUX_RETURN_IF_ERROR(from_rocks(status, "get"));
  value.point_at(view(found));
  waits_.note_value(found.size());
  return true;
}

Status RocksGroup::multi_get(std::span<Lookup* const> lookups, size_t bytes_max) const {
  if (lookups.size() == 1) {  // RocksDB's MultiGet has a high price for each call
    Lookup& only = *lookups.front();
    FLUX_TRY(only.found, get(only.family, only.key, only.value));
    return !only.found || only.value.size() <= bytes_max ? Status() : values_too_large(bytes_max);
  }
  if (lookups.empty()) return {};
  const DiskWaits::Watch watch(waits_, lookups.front()->family, lookups.size());
  std::vector<std::string> keys;
  std::vector<rocksdb::Slice> slices;
  std::vector<rocksdb::PinnableSlice> values(lookups.size());
  std::vector<rocksdb::Status> statuses(lookups.size());
  size_t bytes = 0;
  keys.reserve(lookups.size());
  slices.reserve(lookups.size());
  RocksKey key(group_);
  for (const Lookup* const lookup : lookups) {
    keys.emplace_back(key.of(lookup->family, lookup->key));
    slices.emplace_back(keys.back());
  }
  rocksdb::ReadOptions options;
  options.value_size_soft_limit = bytes_max;  // RocksDB reads no further, and answers the rest with Aborted
  db_.MultiGet(options, db_.DefaultColumnFamily(), lookups.size(), slices.data(), values.data(), statuses.data());
  for (size_t i = 0; i < lookups.size(); ++i) {
    if (statuses[i].IsAborted()) return values_too_large(bytes_max);
    lookups[i]->found = !statuses[i].IsNotFound();
    if (!lookups[i]->found) continue;
    FLUX_RETURN_IF_ERROR(from_rocks(statuses[i], "multi-get"));
    rocksdb::PinnableSlice& found = pinned(lookups[i]->value);
    found = std::move(values[i]);
    lookups[i]->value.point_at(view(found));
    bytes += found.size();
  }
  return bytes <= bytes_max ? Status() : values_too_large(bytes_max);
}

std::unique_ptr<Snapshot> RocksGroup::snapshot(Use use) const {
  const bool is_walk = use == Use::kWalk;
  return std::make_unique<RocksSnapshot>(db_, group_, is_walk ? &compactor_ : nullptr, is_walk ? &waits_ : nullptr);
}

Result<bool> RocksGroup::get_durable(Family family, std::string_view key, std::string& value) const {
  rocksdb::ReadOptions options;
  options.read_tier = rocksdb::kPersistedTier;  // without a write-ahead log this means table files only
  const rocksdb::Status status = db_.Get(options, slice(RocksKey(group_).of(family, key)), &value);
  if (status.IsNotFound()) return false;
  FLUX_RETURN_IF_ERROR(from_rocks(status, "get from files"));
  return true;
}

uint64_t RocksGroup::approximate_bytes(Family family, std::string_view low, std::string_view high) const {
  const std::string begin(RocksKey(group_).of(family, low));
  const std::string end(RocksKey(group_).end_of(family, high));
  const rocksdb::Range range(begin, end);
  rocksdb::SizeApproximationOptions options;
  options.include_memtables = true;
  options.include_files = true;
  uint64_t bytes = 0;
  if (!db_.GetApproximateSizes(options, db_.DefaultColumnFamily(), &range, 1, &bytes).ok()) return 0;
  return bytes;
}

uint64_t RocksGroup::approximate_count(Family family, std::string_view low, std::string_view high) const {
  // Estimates the count from the average record size of the whole store.
  uint64_t keys = 0;
  uint64_t file_bytes = 0;
  uint64_t memtable_bytes = 0;
  db_.GetIntProperty(rocksdb::DB::Properties::kEstimateNumKeys, &keys);
  db_.GetIntProperty(rocksdb::DB::Properties::kEstimateLiveDataSize, &file_bytes);
  db_.GetIntProperty(rocksdb::DB::Properties::kCurSizeAllMemTables, &memtable_bytes);
  const uint64_t all = file_bytes + memtable_bytes;
  if (all == 0) return 0;
  return static_cast<uint64_t>(static_cast<double>(approximate_bytes(family, low, high)) * static_cast<double>(keys) /
                               static_cast<double>(all));
}

// --- Writing ---------------------------------------------------------------------------------------------------------

Status RocksGroup::save(const LayerChanges& changes, uint64_t count) {
  const rocksdb::Options options = db_.GetOptions();
  const Result<uint64_t> erased = changes.bytes_max() < table_file_bytes_min(options)
                                      ? save_in_memtable(changes, count)
                                      : save_in_file(changes, count, options);
  FLUX_RETURN_IF_ERROR(erased.status());
  for (const ErasedRanges ranges = changes.erased_ranges(); const Family family : kFamilies) {
    for (const auto& [low, high] : ranges.of(family)) compact_if_large(family, low, high);
  }
  erased_ += *erased;
  // More keys are gone than are left, so the compaction costs no more than their deletion did.
  if (*erased > 0 && erased_ > count && (erased_ >= kErasedKeysMany || count == 0)) {
    erased_ = 0;
    compact_if_large(Family::kData, {}, {});
  }
  return {};
}

// In a batch, the ranges come first. In a file, a range never hides the file's own keys.
template <typename Out>
Result<uint64_t> RocksGroup::copy_changes(const LayerChanges& changes, uint64_t count, Out& out) const {
  RocksKey key(group_);
  for (const ErasedRanges ranges = changes.erased_ranges(); const Family family : kFamilies) {
    for (const auto& [low, high] : ranges.of(family)) {
      const std::string begin(key.of(family, low));
      FLUX_RETURN_IF_ERROR(from_rocks(out.DeleteRange(begin, slice(key.end_of(family, high))), "save"));
    }
  }
  uint64_t erased = 0;
  const auto copy = [&](Family family, std::string_view name, std::optional<std::string_view> value) {
    if (!value && family == Family::kData) ++erased;
    const rocksdb::Slice at = slice(key.of(family, name));
    return from_rocks(value ? out.Put(at, slice(*value)) : out.Delete(at), "save");
  };
  FLUX_RETURN_IF_ERROR(changes.for_each(copy));
  // Because all layers of a group have this key, they overlap. So RocksDB flushes an earlier one that is in a memtable
  // before it ingests a later one.
  FLUX_RETURN_IF_ERROR(from_rocks(out.Put(count_key(group_), encoded_count(count)), "save"));
  return erased;
}

Result<uint64_t> RocksGroup::save_in_memtable(const LayerChanges& changes, uint64_t count) {
  rocksdb::WriteBatch batch;
  FLUX_TRY(const uint64_t erased, copy_changes(changes, count, batch));
  FLUX_RETURN_IF_ERROR(as_final(write_rocks(batch)));
  return erased;
}

Result<uint64_t> RocksGroup::save_in_file(const LayerChanges& changes, uint64_t count,
                                          const rocksdb::Options& options) {
  const std::string path = layer_file_path(db_.GetName());
  // An old file may be a second name of a table in use, so it must not be overwritten.
  if (!options.env->FileExists(path).IsNotFound()) {
    FLUX_RETURN_IF_ERROR(from_rocks(options.env->DeleteFile(path), "remove " + path));
  }
  const auto write_and_ingest = [&]() -> Result<uint64_t> {
    rocksdb::SstFileWriter file(rocksdb::EnvOptions(options), options, nullptr, /*invalidate_page_cache=*/false);
    FLUX_RETURN_IF_ERROR(from_rocks(file.Open(path), "save"));
    FLUX_TRY(const uint64_t erased, copy_changes(changes, count, file));
    FLUX_RETURN_IF_ERROR(from_rocks(file.Finish(), "save"));
    FLUX_RETURN_IF_ERROR(as_final(ingest(path)));
    return erased;
  };
  Result<uint64_t> erased = write_and_ingest();
  options.env->DeleteFile(path).PermitUncheckedError();
  return erased;
}

Status RocksGroup::ingest(const std::string& path) {
  const auto until = std::chrono::steady_clock::now() + kCompactionWaitMax;
  for (std::string files; db_.GetProperty(rocksdb::DB::Properties::kNumFilesAtLevelPrefix + "0", &files);) {
    if (parse_integer(files).value_or(0) < kFirstLevelFilesMax || std::chrono::steady_clock::now() >= until) break;
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
  }
  // An ingestion may abort the process if RocksDB has stopped after an error. A write reports that error.
  rocksdb::WriteBatch nothing;
  FLUX_RETURN_IF_ERROR(write_rocks(nothing));
  rocksdb::IngestExternalFileOptions how;
  how.move_files = true;
  how.write_global_seqno = false;
  return from_rocks(db_.IngestExternalFile({path}, how), "ingest");
}

void RocksGroup::compact_if_large(Family family, std::string_view low, std::string_view high) {
  if (approximate_bytes(family, low, high) < kErasedBytesMany) return;
  compactor_.ask(std::string(RocksKey(group_).of(family, low)), std::string(RocksKey(group_).end_of(family, high)));
}

Status RocksGroup::write_rocks(rocksdb::WriteBatch& batch) {
  rocksdb::WriteOptions options;
  options.disableWAL = true;
  return from_rocks(db_.Write(options, &batch), "write");
}

Status RocksGroup::clear() {
  rocksdb::WriteBatch out;
  FLUX_RETURN_IF_ERROR(from_rocks(out.DeleteRange(group_prefix(group_), group_end(group_)), "clear"));
  FLUX_RETURN_IF_ERROR(as_final(write_rocks(out)));
  compactor_.ask(group_prefix(group_), group_end(group_));
  return {};
}

Status RocksGroup::load(SnapshotReader& reader) {
  // The mark is written first and removed last. Batches become durable in order, so a crash in between leaves the mark.
  rocksdb::WriteBatch out;
  FLUX_RETURN_IF_ERROR(from_rocks(out.DeleteRange(group_prefix(group_), group_end(group_)), "load"));
  FLUX_RETURN_IF_ERROR(from_rocks(out.Put(loading_key(group_), ""), "load"));
  FLUX_RETURN_IF_ERROR(write_rocks(out));
  Status loaded = load_records(reader);
  if (!loaded.ok()) FLUX_RETURN_IF_ERROR(clear());
  return loaded;
}

Status RocksGroup::load_records(SnapshotReader& reader) {
  rocksdb::WriteBatch out;
  RocksKey encoded(group_);
  SnapshotReader::Record record;
  for (reader.rewind();;) {
    FLUX_TRY(const bool more, reader.next(record));
    if (!more) break;
    const rocksdb::Slice key = slice(encoded.of(record.family, record.key));
    FLUX_RETURN_IF_ERROR(from_rocks(out.Put(key, slice(record.value)), "load"));
    if (out.GetDataSize() < kLoadBatchBytes) continue;
    FLUX_RETURN_IF_ERROR(write_rocks(out));
    out.Clear();
  }
  const uint64_t count = reader.info().records[static_cast<size_t>(Family::kData)];
  FLUX_RETURN_IF_ERROR(from_rocks(out.Put(count_key(group_), encoded_count(count)), "load"));
  FLUX_RETURN_IF_ERROR(from_rocks(out.Delete(loading_key(group_)), "load"));
  return write_rocks(out);
}

}  // namespace flux::engine
