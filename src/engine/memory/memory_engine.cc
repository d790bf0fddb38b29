#include "engine/memory/memory_engine.h"

#include <algorithm>
#include <optional>

#include "engine/memory/save_point.h"
#include "engine/memory/table.h"
#include "engine/memory/table_iterator.h"
#include "engine/snapshot_file.h"

namespace flux::engine {
namespace {

bool before_end(std::string_view key, std::string_view high) { return high.empty() || key < high; }

// Iterates over a root that does not change.
class FrozenIterator final : public Iterator {
 public:
  FrozenIterator(const Root& root, std::string_view low, std::string_view high) : walk_(root), high_(high) {
    walk_.seek(low);
  }
  bool valid() const override { return walk_.valid() && before_end(walk_.record().key, high_); }
  void next() override { walk_.next(); }
  std::string_view key() const override { return walk_.record().key; }
  std::string_view value() const override { return walk_.record().value; }
  Status status() const override { return {}; }

 private:
  TableWalk walk_;
  const std::string high_;
};

// Iterates over a table that may change between calls. After a change, it finds its place again by the last key.
class LiveIterator final : public Iterator {
 public:
  LiveIterator(const std::vector<Table>& tables, Family family, const uint64_t& changes, std::string_view low,
               std::string_view high)
      : tables_(tables),
        family_(static_cast<size_t>(family)),
        changes_(changes),
        walk_(*tables[family_].root()),
        high_(high) {
    seek(std::string(low));
  }
  bool valid() const override { return valid_; }
  void next() override {
    if (seen_changes_ != changes_) {
      seek(last_key_ + '\0');
    } else {
      walk_.next();
      settle();
    }
  }
  std::string_view key() const override { return walk_.record().key; }
  std::string_view value() const override { return walk_.record().value; }
  Status status() const override { return {}; }

 private:
  void seek(const std::string& from) {
    seen_changes_ = changes_;
    walk_ = TableWalk(*tables_[family_].root(), TableWalk::Thread::kWriter);
    walk_.seek(from);
    settle();
  }
  void settle() {
    valid_ = walk_.valid() && before_end(walk_.record().key, high_);
    if (valid_) last_key_ = walk_.record().key;
  }

  const std::vector<Table>& tables_;  // the engine's; clear() and load() replace the tables in it
  const size_t family_;
  const uint64_t& changes_;
  uint64_t seen_changes_ = 0;
  TableWalk walk_;
  const std::string high_;
  std::string last_key_;
  bool valid_ = false;
};

// Iterates backwards, a leaf at a time. It shares the root like a snapshot, so it does not see later changes.
class BackwardIterator final : public Iterator {
 public:
  BackwardIterator(Cow<Root> root, std::string_view low, std::string_view high) : root_(std::move(root)), low_(low) {
    load_before(high);
  }
  bool valid() const override { return !records_.empty() && key() >= low_; }
  void next() override {
    const std::string_view passed = key();
    records_.pop_back();
    if (records_.empty() && !passed.empty()) load_before(passed);
  }
  std::string_view key() const override { return records_.back().key; }
  std::string_view value() const override { return records_.back().value; }
  Status status() const override { return {}; }

 private:
  // Loads the records before `high` from the last leaf that has any.
  void load_before(std::string_view high) {
    for (uint32_t number = high.empty() ? kBucketCount : bucket_number(high) + 1; number-- > bucket_number(low_);) {
      const Bucket* const bucket = root_->bucket(number);
      if (bucket == nullptr) continue;
      for (size_t leaf = high.empty() ? bucket->size() : bucket->leaf_of(high) + 1; leaf-- > 0;) {
        records_ = bucket->leaf(leaf)->records();
        std::erase_if(records_, [&](const Leaf::Record& record) { return !before_end(record.key, high); });
        std::ranges::sort(records_, {}, &Leaf::Record::key);
        if (!records_.empty()) return;
      }
    }
  }

  const Cow<Root> root_;
  const std::string low_;
  std::vector<Leaf::Record> records_;  // ascending
};

class MemorySnapshot final : public Snapshot {
 public:
  // `meter` is shared with the engine, which may be destroyed first.
  MemorySnapshot(std::shared_ptr<MemoryMeter> meter, uint64_t seed, const std::vector<Table>& tables)
      : meter_(std::move(meter)), seed_(seed) {
    for (const Table& table : tables) roots_.push_back(table.root());
  }
  std::unique_ptr<Iterator> iterate(Family family, std::string_view low, std::string_view high) const override {
    return std::make_unique<FrozenIterator>(*roots_[static_cast<size_t>(family)], low, high);
  }
  std::unique_ptr<Iterator> iterate_backward(Family family, std::string_view low,
                                             std::string_view high) const override {
    return std::make_unique<BackwardIterator>(roots_[static_cast<size_t>(family)], low, high);
  }
  Result<bool> get(Family family, std::string_view key, std::string& value) const override {
    std::string_view found;
    if (!find(*roots_[static_cast<size_t>(family)], seed_, key, found)) return false;
    value = found;
    return true;
  }

 private:
  const std::shared_ptr<MemoryMeter> meter_;
  const uint64_t seed_;
  std::vector<Cow<Root>> roots_;
};

class MemoryEngine final : public Engine {
 public:
  explicit MemoryEngine(const MemoryOptions& options)
      : seed_(options.hash_seed), meter_(std::make_shared<MemoryMeter>()), tables_(empty_tables()) {}
  ~MemoryEngine() override { leave_save_point(); }

  Result<bool> get(Family family, std::string_view key, PinnedValue& value) override {
    std::string_view found;
    if (!find(*table(family).root(), seed_, key, found)) return false;
    value.point_at(found);
    return true;
  }

  Status multi_get(std::span<Lookup> lookups, size_t bytes_max) override {
    std::array<Probe, 16> probes;
    size_t bytes = 0;
    for (size_t begin = 0; begin < lookups.size(); begin += probes.size()) {
      const std::span<Lookup> some = lookups.subspan(begin, std::min(probes.size(), lookups.size() - begin));
      for (size_t i = 0; i < some.size(); ++i) {
        probes[i] = {.root = table(some[i].family).root().get(), .key = some[i].key};
      }
      find_all(seed_, std::span(probes).first(some.size()));
      for (size_t i = 0; i < some.size(); ++i) {
        some[i].found = probes[i].found;
        some[i].value.point_at(probes[i].value);
        if (probes[i].found) bytes += probes[i].value.size();
      }
    }
    return bytes <= bytes_max ? Status() : values_too_large(bytes_max);
  }

  void prefetch(Family family, std::span<const std::string_view> keys) override {
    std::array<Probe, 16> probes;
    for (size_t begin = 0; begin < keys.size(); begin += probes.size()) {
      const auto some = keys.subspan(begin, std::min(probes.size(), keys.size() - begin));
      for (size_t i = 0; i < some.size(); ++i) probes[i] = {.root = table(family).root().get(), .key = some[i]};
      approach_all(seed_, std::span(probes).first(some.size()));
    }
  }

  bool put_now(Family family, std::string_view key, std::string_view value, Existed existed) override {
    if (key.size() > kKeyBytesMax) return false;  // write() reports the error
    changes_ += 1;
    if (save_point_ != nullptr) [[unlikely]]
      return apply_while_saving({.kind = Batch::Kind::kPut,
                                 .family = family,
                                 .existed = existed,
                                 .key = key,
                                 .value = value,
                                 .keys = {}}),
             true;
    put(table(family), key, value, existed);
    return true;
  }

  bool replace_front(Family family, std::string_view key, std::string_view front, std::string_view rest) override {
    if (save_point_ != nullptr && !save_point_->has_ended()) return false;
    changes_ += 1;
    return table(family).replace_front(key, front, rest);
  }

  std::unique_ptr<Iterator> iterate(Family family, std::string_view low, std::string_view high) override {
    return std::make_unique<LiveIterator>(tables_, family, changes_, low, high);
  }

  std::unique_ptr<Iterator> iterate_backward(Family family, std::string_view low, std::string_view high) override {
    return std::make_unique<BackwardIterator>(table(family).root(), low, high);
  }

  std::unique_ptr<Snapshot> snapshot() override { return std::make_unique<MemorySnapshot>(meter_, seed_, tables_); }

  std::unique_ptr<SnapshotSource> snapshot_to_save(const std::shared_ptr<MemoryMeter>& kept) override {
    leave_save_point();
    save_point_ = std::make_shared<SavePoint>(tables_, meter_, kept);
    return SavePoint::source_of(save_point_);
  }

  Status write(Batch&& batch) override {
    FLUX_RETURN_IF_ERROR(check_key_sizes(batch));
    changes_ += 1;
    for (size_t i = 0; i < batch.size(); ++i)
      save_point_ == nullptr ? apply(batch.change(i)) : apply_while_saving(batch.change(i));
    return {};
  }

  void set_dispose(Dispose dispose) override { dispose_ = std::move(dispose); }

  Status clear() override {
    changes_ += 1;
    leave_save_point();
    tables_ = empty_tables();
    return {};
  }

  Status load(SnapshotReader& reader) override {
    std::vector<Table> fresh = empty_tables();
    std::vector<TableLoader> loaders(fresh.begin(), fresh.end());
    SnapshotReader::Record record;
    for (reader.rewind();;) {
      FLUX_TRY(const bool more, reader.next(record));
      if (!more) break;
      if (record.key.size() > kKeyBytesMax) return Status(ErrorCode::kTooLarge, "a key in the snapshot is too large");
      loaders[static_cast<size_t>(record.family)].add(record.key, record.value);
    }
    for (TableLoader& loader : loaders) loader.finish();
    changes_ += 1;
    leave_save_point();
    tables_ = std::move(fresh);
    return {};
  }

  uint64_t count() const override { return table(Family::kData).count(); }
  Result<uint64_t> count_range(Family family, std::string_view low, std::string_view high) const override {
    return range_size(*table(family).root(), low, high).count;
  }
  uint64_t approximate_count(Family family, std::string_view low, std::string_view high) const override {
    return range_size(*table(family).root(), low, high).count;
  }
  uint64_t approximate_bytes(Family family, std::string_view low, std::string_view high) const override {
    return range_size(*table(family).root(), low, high).bytes;
  }
  uint64_t memory_used() const override { return meter_->bytes(); }
  uint64_t data_bytes() const override {
    uint64_t bytes = 0;
    for (const Table& each : tables_) bytes += each.data_bytes();
    return bytes;
  }

  Status flush() override { return {}; }
  Result<bool> get_durable(Family, std::string_view, std::string&) const override { return false; }

 private:
  std::vector<Table> empty_tables() { return std::vector<Table>(kFamilyCount, Table(seed_, *meter_)); }
  Table& table(Family family) { return tables_[static_cast<size_t>(family)]; }
  const Table& table(Family family) const { return tables_[static_cast<size_t>(family)]; }

  static void put(Table& table, std::string_view key, std::string_view value, Existed expected) {
    const bool existed = table.put(key, value);
    FLUX_CHECK(expected == Existed::kUnknown || existed == (expected == Existed::kYes));
  }

  void erase_range(Table& table, std::string_view low, std::string_view high) {
    struct Garbage {
      std::shared_ptr<MemoryMeter> meter;  // outlives the leaves
      std::vector<Cow<Leaf>> leaves = {};
    };
    constexpr size_t kRecordsFreedHere = 10'000;
    Garbage garbage{.meter = meter_};
    const uint64_t before = table.count();
    table.erase_range(low, high, garbage.leaves);
    if (dispose_ && before - table.count() > kRecordsFreedHere) dispose_(std::make_shared<Garbage>(std::move(garbage)));
  }

  void apply(const Batch::Change& change) {
    Table& table = this->table(change.family);
    switch (change.kind) {
      case Batch::Kind::kPut:
        put(table, change.key, change.value, change.existed);
        break;
      case Batch::Kind::kErase: {
        const bool existed = table.erase(change.key);
        FLUX_CHECK(change.existed == Existed::kUnknown || existed == (change.existed == Existed::kYes));
        break;
      }
      case Batch::Kind::kEraseRange: {
        const uint64_t before = table.count();
        erase_range(table, change.key, change.value);
        FLUX_CHECK(!change.keys || before - table.count() == *change.keys);
        break;
      }
    }
  }

  void apply_while_saving(const Batch::Change& change) {
    if (save_point_->has_ended()) return save_point_.reset(), apply(change);
    const auto lock = save_point_->lock();
    change.kind == Batch::Kind::kEraseRange ? save_point_->keep_range(change.family, change.key, change.value)
                                            : save_point_->keep(change.family, change.key);
    apply(change);
  }

  void leave_save_point() {
    const std::shared_ptr<SavePoint> point = std::exchange(save_point_, nullptr);
    if (point == nullptr) return;
    const auto lock = point->lock();
    point->freeze();
  }

  const uint64_t seed_;
  const std::shared_ptr<MemoryMeter> meter_;  // shared with snapshots, which may be destroyed last
  std::vector<Table> tables_;                 // by family
  uint64_t changes_ = 0;                      // counts changes, for iterators
  Dispose dispose_;
  std::shared_ptr<SavePoint> save_point_;  // shared with the pass that saves it
};

}  // namespace

std::unique_ptr<Engine> make_memory_engine(const MemoryOptions& options) {
  return std::make_unique<MemoryEngine>(options);
}

}  // namespace flux::engine
