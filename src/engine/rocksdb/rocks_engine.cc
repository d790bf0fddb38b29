#include "engine/rocksdb/rocks_engine.h"

#include <rocksdb/perf_context.h>

#include "engine/rocksdb/key_counter.h"
#include "engine/rocksdb/rocks_slice.h"
#include "engine/rocksdb/rocks_status.h"
#include "engine/snapshot_file.h"

namespace flux::engine {
namespace {

constexpr size_t kLoadBatchBytes = 1_MiB;
// A range is compacted after a walk has stepped over so many deleted keys, or after so much was erased in it.
constexpr uint64_t kDeletedKeysMany = 1'000;
constexpr uint64_t kErasedBytesMany = 1_MiB;

// Counts for this thread.
uint64_t deleted_keys_skipped() { return rocksdb::get_perf_context()->internal_delete_skipped_count; }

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

enum class Direction : uint8_t { kForward, kBackward };

class RocksIterator final : public Iterator {
 public:
  // `snapshot` nullptr: the state at creation.
  RocksIterator(rocksdb::DB& db, GroupId group, Family family, std::string_view low, std::string_view high,
                const rocksdb::Snapshot* snapshot, Direction direction = Direction::kForward,
                Compactor* compactor = nullptr)
      : compactor_(compactor),
        is_backward_(direction == Direction::kBackward),
        start_(RocksKey(group).of(family, low)),
        start_slice_(start_),
        end_(RocksKey(group).end_of(family, high)),
        end_slice_(end_) {
    rocksdb::ReadOptions options;
    options.snapshot = snapshot;
    options.fill_cache = snapshot == nullptr;
    options.iterate_upper_bound = &end_slice_;
    if (is_backward_) options.iterate_lower_bound = &start_slice_;
    it_.reset(db.NewIterator(options));
    const uint64_t before = deleted_keys_skipped();
    is_backward_ ? it_->SeekToLast() : it_->Seek(start_slice_);
    skipped_ = deleted_keys_skipped() - before;
  }
  ~RocksIterator() override {
    if (compactor_ == nullptr || skipped_ < std::max(kDeletedKeysMany, steps_)) return;
    const std::string reached = it_->Valid() ? it_->key().ToString() : is_backward_ ? start_ : end_;
    is_backward_ ? compactor_->ask(reached, end_) : compactor_->ask(start_, reached);
  }
  bool valid() const override { return it_->Valid(); }
  void next() override {
    const uint64_t before = deleted_keys_skipped();
    is_backward_ ? it_->Prev() : it_->Next();
    skipped_ += deleted_keys_skipped() - before;
    ++steps_;
  }
  std::string_view key() const override { return view(it_->key()).substr(kKeyPrefixBytes); }
  std::string_view value() const override { return view(it_->value()); }
  Status status() const override { return from_rocks(it_->status(), "iteration"); }

 private:
  Compactor* const compactor_;  // may be null
  uint64_t skipped_ = 0;        // deleted keys
  uint64_t steps_ = 0;
  const bool is_backward_;
  const std::string start_;
  const rocksdb::Slice start_slice_;  // of start_
  const std::string end_;
  const rocksdb::Slice end_slice_;  // of end_
  std::unique_ptr<rocksdb::Iterator> it_;
};

class RocksSnapshot final : public Snapshot {
 public:
  RocksSnapshot(rocksdb::DB& db, GroupId group) : db_(db), group_(group), snapshot_(db.GetSnapshot()) {}
  ~RocksSnapshot() override { db_.ReleaseSnapshot(snapshot_); }

  std::unique_ptr<Iterator> iterate(Family family, std::string_view low, std::string_view high) const override {
    return std::make_unique<RocksIterator>(db_, group_, family, low, high, snapshot_);
  }
  std::unique_ptr<Iterator> iterate_backward(Family family, std::string_view low,
                                             std::string_view high) const override {
    return std::make_unique<RocksIterator>(db_, group_, family, low, high, snapshot_, Direction::kBackward);
  }
  Result<bool> get(Family family, std::string_view key, std::string& value) const override {
    rocksdb::ReadOptions options;
    options.snapshot = snapshot_;
    const rocksdb::Status status = db_.Get(options, slice(RocksKey(group_).of(family, key)), &value);
    if (status.IsNotFound()) return false;
    FLUX_RETURN_IF_ERROR(from_rocks(status, "get"));
    return true;
  }

 private:
  rocksdb::DB& db_;
  const GroupId group_;
  const rocksdb::Snapshot* const snapshot_;
};

}  // namespace

Result<std::unique_ptr<Engine>> RocksEngine::open(RocksHost& host, GroupId group) {
  std::unique_ptr<RocksEngine> engine(new RocksEngine(host, group));
  std::string value;
  const rocksdb::Status loading = host.db().Get({}, loading_key(group), &value);
  if (!loading.IsNotFound()) {
    FLUX_RETURN_IF_ERROR(from_rocks(loading, "open"));
    FLUX_RETURN_IF_ERROR(engine->clear());
    return std::unique_ptr<Engine>(std::move(engine));
  }
  const rocksdb::Status status = host.db().Get({}, count_key(group), &value);
  if (!status.IsNotFound()) {
    FLUX_RETURN_IF_ERROR(from_rocks(status, "open"));
    Decoder decoder(value);
    engine->count_ = decoder.varint();
    FLUX_RETURN_IF_ERROR(decoder.finish("key count"));
  }
  return std::unique_ptr<Engine>(std::move(engine));
}

RocksEngine::~RocksEngine() { host_.engine_closed(group_); }

// --- Reading ---------------------------------------------------------------------------------------------------------

Result<bool> RocksEngine::get(Family family, std::string_view key, PinnedValue& value) {
  rocksdb::PinnableSlice& found = pinned(value);
  const rocksdb::Status status = db_.Get({}, db_.DefaultColumnFamily(), slice(key_.of(family, key)), &found);
  if (status.IsNotFound()) return false;
  FLUX_RETURN_IF_ERROR(from_rocks(status, "get"));
  value.point_at(view(found));
  return true;
}

Status RocksEngine::multi_get(std::span<Lookup> lookups, size_t bytes_max) {
  std::vector<std::string> keys;
  std::vector<rocksdb::Slice> slices;
  std::vector<rocksdb::PinnableSlice> values(lookups.size());
  std::vector<rocksdb::Status> statuses(lookups.size());
  size_t bytes = 0;
  keys.reserve(lookups.size());
  for (const Lookup& lookup : lookups) {
    keys.emplace_back(key_.of(lookup.family, lookup.key));
    slices.emplace_back(keys.back());
  }
  rocksdb::ReadOptions options;
  options.value_size_soft_limit = bytes_max;  // RocksDB reads no further, and answers the rest with Aborted
  db_.MultiGet(options, db_.DefaultColumnFamily(), lookups.size(), slices.data(), values.data(), statuses.data());
  for (size_t i = 0; i < lookups.size(); ++i) {
    if (statuses[i].IsAborted()) return values_too_large(bytes_max);
    lookups[i].found = !statuses[i].IsNotFound();
    if (!lookups[i].found) continue;
    FLUX_RETURN_IF_ERROR(from_rocks(statuses[i], "multi-get"));
    rocksdb::PinnableSlice& found = pinned(lookups[i].value);
    found = std::move(values[i]);
    lookups[i].value.point_at(view(found));
    bytes += found.size();
  }
  return bytes <= bytes_max ? Status() : values_too_large(bytes_max);
}

std::unique_ptr<Iterator> RocksEngine::iterate(Family family, std::string_view low, std::string_view high) {
  return std::make_unique<RocksIterator>(db_, group_, family, low, high, nullptr, Direction::kForward,
                                         &host_.compactor());
}

std::unique_ptr<Iterator> RocksEngine::iterate_backward(Family family, std::string_view low, std::string_view high) {
  return std::make_unique<RocksIterator>(db_, group_, family, low, high, nullptr, Direction::kBackward,
                                         &host_.compactor());
}

std::unique_ptr<Snapshot> RocksEngine::snapshot() { return std::make_unique<RocksSnapshot>(db_, group_); }

Result<bool> RocksEngine::get_durable(Family family, std::string_view key, std::string& value) const {
  rocksdb::ReadOptions options;
  options.read_tier = rocksdb::kPersistedTier;  // without a write-ahead log this means table files only
  const rocksdb::Status status = db_.Get(options, slice(RocksKey(group_).of(family, key)), &value);
  if (status.IsNotFound()) return false;
  FLUX_RETURN_IF_ERROR(from_rocks(status, "get from files"));
  return true;
}

uint64_t RocksEngine::approximate_bytes(Family family, std::string_view low, std::string_view high) const {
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

Result<uint64_t> RocksEngine::count_range(Family family, std::string_view low, std::string_view high) const {
  if (family == Family::kData && low.empty() && high.empty()) return count_;
  RocksIterator it(db_, group_, family, low, high, nullptr);
  uint64_t keys = 0;
  for (; it.valid(); it.next()) ++keys;
  FLUX_RETURN_IF_ERROR(it.status());
  return keys;
}

uint64_t RocksEngine::approximate_count(Family family, std::string_view low, std::string_view high) const {
  if (family == Family::kData && low.empty() && high.empty()) return count_;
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

Status RocksEngine::write(Batch&& batch) {
  if (batch.empty()) return {};
  FLUX_TRY(const int64_t change, KeyCounter(db_, group_).change_by(batch));
  rocksdb::WriteBatch out;
  for (size_t i = 0; i < batch.size(); ++i) {
    const Batch::Change one = batch.change(i);
    const rocksdb::Slice key = slice(key_.of(one.family, one.key));
    rocksdb::Status status;
    switch (one.kind) {
      case Batch::Kind::kPut:
        status = out.Put(key, slice(one.value));
        break;
      case Batch::Kind::kErase:
        status = out.Delete(key);
        break;
      case Batch::Kind::kEraseRange: {
        if (!one.value.empty() && one.value <= one.key) break;
        const std::string begin = key.ToString();
        status = out.DeleteRange(begin, slice(key_.end_of(one.family, one.value)));
        break;
      }
    }
    FLUX_RETURN_IF_ERROR(from_rocks(status, "batch"));
  }
  const uint64_t count = count_ + static_cast<uint64_t>(change);
  if (change != 0) {
    std::string value;
    Encoder(value).varint(count);
    FLUX_RETURN_IF_ERROR(from_rocks(out.Put(count_key(group_), value), "batch"));
  }
  FLUX_RETURN_IF_ERROR(write_rocks(out));
  count_ = count;
  if (out.HasDelete() || out.HasDeleteRange()) compact_erased(batch);
  return {};
}

void RocksEngine::compact_erased(const Batch& batch) {
  const auto compact_if_large = [this](Family family, std::string_view low, std::string_view high) {
    if (approximate_bytes(family, low, high) < kErasedBytesMany) return;
    std::string begin(key_.of(family, low));
    host_.compactor().ask(std::move(begin), std::string(key_.end_of(family, high)));
  };
  bool has_erased_keys = false;
  for (size_t i = 0; i < batch.size(); ++i) {
    const Batch::Change one = batch.change(i);
    const bool is_range = one.kind == Batch::Kind::kEraseRange && (one.value.empty() || one.key < one.value);
    if (is_range) compact_if_large(one.family, one.key, one.value);
    if (one.kind == Batch::Kind::kErase && one.family == Family::kData) ++erased_, has_erased_keys = true;
  }
  // More keys are gone than are left, so the compaction costs no more than their deletion did.
  if (has_erased_keys && erased_ > count_ && (erased_ >= kDeletedKeysMany || count_ == 0)) {
    erased_ = 0;
    compact_if_large(Family::kData, {}, {});
  }
}

Status RocksEngine::write_rocks(rocksdb::WriteBatch& batch) {
  rocksdb::WriteOptions options;
  options.disableWAL = true;
  return from_rocks(db_.Write(options, &batch), "write");
}

Status RocksEngine::clear() {
  rocksdb::WriteBatch out;
  FLUX_RETURN_IF_ERROR(from_rocks(out.DeleteRange(group_prefix(group_), group_end(group_)), "clear"));
  FLUX_RETURN_IF_ERROR(write_rocks(out));
  host_.compactor().ask(group_prefix(group_), group_end(group_));
  count_ = 0;
  return {};
}

Status RocksEngine::load(SnapshotReader& reader) {
  FLUX_RETURN_IF_ERROR(reader.verify());
  // The mark is written first and removed last. Batches become durable in order, so a crash in between leaves the mark.
  rocksdb::WriteBatch out;
  FLUX_RETURN_IF_ERROR(from_rocks(out.DeleteRange(group_prefix(group_), group_end(group_)), "load"));
  FLUX_RETURN_IF_ERROR(from_rocks(out.Put(loading_key(group_), ""), "load"));
  FLUX_RETURN_IF_ERROR(write_rocks(out));
  count_ = 0;
  Status loaded = load_records(reader);
  if (!loaded.ok()) FLUX_RETURN_IF_ERROR(clear());
  return loaded;
}

Status RocksEngine::load_records(SnapshotReader& reader) {
  rocksdb::WriteBatch out;
  SnapshotReader::Record record;
  for (reader.rewind();;) {
    FLUX_TRY(const bool more, reader.next(record));
    if (!more) break;
    const rocksdb::Slice key = slice(key_.of(record.family, record.key));
    FLUX_RETURN_IF_ERROR(from_rocks(out.Put(key, slice(record.value)), "load"));
    if (out.GetDataSize() < kLoadBatchBytes) continue;
    FLUX_RETURN_IF_ERROR(write_rocks(out));
    out.Clear();
  }
  const uint64_t count = reader.info().records[static_cast<size_t>(Family::kData)];
  std::string value;
  Encoder(value).varint(count);
  FLUX_RETURN_IF_ERROR(from_rocks(out.Put(count_key(group_), value), "load"));
  FLUX_RETURN_IF_ERROR(from_rocks(out.Delete(loading_key(group_)), "load"));
  FLUX_RETURN_IF_ERROR(write_rocks(out));
  count_ = count;
  return {};
}

}  // namespace flux::engine
