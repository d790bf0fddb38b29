#include "layered_store.h"

#include <deque>
#include <list>

#include "base/text.h"
#include "engine/memory/memory_engine.h"
#include "engine/rocksdb/rocks_engine.h"
#include "engine/snapshot_file.h"

namespace flux::sim {
namespace {

using engine::Family;

// RocksDB also flushes when nobody has asked for it.
constexpr double kFlushAfterSave = 0.1;

class Table final : public engine::StoredGroup {
 public:
  Table(GroupId id, uint64_t hash_seed)
      : id_(id), is_slow_(hash_seed % 2 == 0), records_(engine::make_memory_engine({.hash_seed = hash_seed})) {}

  Status read_file(env::Fs& fs, const std::string& dir) {
    FLUX_TRY(const auto reader, engine::SnapshotReader::open(fs, fmt::format("{}/{}", dir, id_)));
    FLUX_RETURN_IF_ERROR(records_->load(*reader));
    durable_ = records_->snapshot();
    return {};
  }
  Status flush(env::Fs& fs, const std::string& dir) {
    if (!is_changed_) return {};
    std::unique_ptr<engine::Snapshot> now = records_->snapshot();
    FLUX_RETURN_IF_ERROR(engine::save_snapshot(*now, fs, dir, fmt::format("{}", id_), "").status());
    durable_ = std::move(now);
    is_changed_ = false;
    return {};
  }
  uint64_t bytes() const { return records_->data_bytes(); }

  GroupId id() const override { return id_; }
  Result<uint64_t> open() override { return records_->count(); }
  Result<bool> get(Family family, std::string_view key, engine::PinnedValue& value) const override {
    FLUX_TRY(const bool is_found, records_->get(family, key, value));
    if (!is_found) return false;
    auto copy = std::make_unique<Copy>(value.view());
    value.point_at(copy->bytes);
    value.pin() = std::move(copy);
    return true;
  }
  Status multi_get(std::span<engine::Lookup* const> lookups, size_t bytes_max) const override {
    size_t bytes = 0;
    for (engine::Lookup* const each : lookups) {
      FLUX_TRY(each->found, get(each->family, each->key, each->value));
      bytes += each->found ? each->value.size() : 0;
    }
    return bytes <= bytes_max ? Status() : engine::values_too_large(bytes_max);
  }
  bool waits_for_disk(Family) const override { return is_slow_; }
  std::unique_ptr<engine::Snapshot> snapshot(Use) const override { return records_->snapshot(); }
  Result<bool> get_durable(Family family, std::string_view key, std::string& value) const override {
    return durable_->get(family, key, value);
  }
  uint64_t approximate_count(Family family, std::string_view low, std::string_view high) const override {
    return records_->approximate_count(family, low, high);
  }
  uint64_t approximate_bytes(Family family, std::string_view low, std::string_view high) const override {
    return records_->approximate_bytes(family, low, high);
  }
  Status save(const engine::LayerChanges& changes, uint64_t count) override {
    engine::Batch batch;
    for (const engine::ErasedRanges ranges = changes.erased_ranges(); const Family family : engine::kFamilies) {
      for (const auto& [low, high] : ranges.of(family)) batch.erase_range(family, low, high);
    }
    FLUX_RETURN_IF_ERROR(changes.for_each([&](Family family, std::string_view key, auto value) {
      value ? batch.put(family, key, *value) : batch.erase(family, key);
      return Status();
    }));
    is_changed_ = true;
    FLUX_RETURN_IF_ERROR(records_->write(std::move(batch)));
    FLUX_CHECK(records_->count() == count, "the layers count {} keys of {}", count, records_->count());
    return {};
  }
  Status clear() override { return is_changed_ = true, records_->clear(); }
  Status load(engine::SnapshotReader& reader) override { return is_changed_ = true, records_->load(reader); }

 private:
  // A save may change the table while a value is in use.
  struct Copy final : engine::PinnedValue::Pin {
    explicit Copy(std::string_view value) : bytes(value) {}
    std::string bytes;
  };

  const GroupId id_;
  const bool is_slow_;
  const std::unique_ptr<engine::Engine> records_;
  std::unique_ptr<engine::Snapshot> durable_ = records_->snapshot();
  bool is_changed_ = false;
};

class LayeredStore final : public engine::RocksStore, engine::LayerHost, engine::LayerWriter, engine::RecordReaders {
 public:
  LayeredStore(SimLoop& loop, env::Fs& fs, std::string dir, const engine::RocksOptions& options, Micros job_max)
      : loop_(loop), fs_(fs), dir_(std::move(dir)), options_(options), job_max_(job_max) {}

  Status read_files() {
    FLUX_RETURN_IF_ERROR(fs_.create_dirs(dir_));
    FLUX_RETURN_IF_ERROR(fs_.sync_dir(dir_));
    FLUX_TRY(const std::vector<std::string> names, fs_.list(dir_));
    for (const std::string& name : names) {
      const std::optional<int64_t> group = parse_integer(name);
      FLUX_RETURN_IF_ERROR(group ? table(GroupId(static_cast<uint64_t>(*group)))->read_file(fs_, dir_)
                                 : fs_.remove(dir_ + "/" + name));
    }
    return {};
  }

  // RocksStore
  Result<std::unique_ptr<engine::Engine>> engine(GroupId group) override {
    return engine::RocksEngine::open(*this, group, options_.hash_seed);
  }
  Result<std::vector<GroupId>> groups() override {
    FLUX_RETURN_IF_ERROR(wait(std::nullopt));
    std::vector<GroupId> all;
    for (const auto& [id, each] : tables_) {
      if (each->bytes() > 0) all.push_back(id);
    }
    return all;
  }
  Status remove(GroupId group) override {
    submit(group, [removed = table(group)] { return removed->clear(); });
    return {};
  }
  Status flush() override {
    FLUX_RETURN_IF_ERROR(wait(std::nullopt));
    return flush_tables();
  }
  void reclaim(uint64_t) override {}
  engine::RocksStats stats() const override {
    engine::RocksStats stats{.layer_bytes = budget_.layer_bytes(), .unsaved_bytes = budget_.unsaved_bytes()};
    for (const auto& [id, each] : tables_) stats.sst_bytes += each->bytes();
    return stats;
  }
  void limit_memory(uint64_t bytes) override { budget_.set_limit(bytes); }
  uint64_t memory_used() const override { return budget_.layer_bytes(); }

 private:
  // LayerHost
  std::shared_ptr<engine::StoredGroup> stored(GroupId group) override { return table(group); }
  engine::LayerBudget& budget() override { return budget_; }
  engine::LayerWriter& writer() override { return *this; }
  engine::RecordReaders& readers() override { return *this; }
  Time now() const override { return Time(loop_.clock_now().since_start()); }
  bool is_read_only() const override { return false; }
  Status flush_all() override { return flush(); }
  void engine_closed(GroupId) override {}

  // LayerWriter
  void submit(GroupId, absl::AnyInvocable<Status()> work) override {
    saves_.push_back(std::move(work));
    later([this] {
      if (saves_.empty()) return;
      save_oldest();
      if (loop_.world().rng().chance(kFlushAfterSave)) std::ignore = flush_tables();
    });
  }
  Status wait(std::optional<GroupId>) override {
    while (!saves_.empty()) save_oldest();
    return {};
  }
  bool lacks_space() const override { return false; }
  Status failure() const override { return {}; }

  // RecordReaders
  void submit(absl::AnyInvocable<void()> job) override {
    later([this, place = reads_.insert(reads_.end(), std::move(job))] { (*place)(), reads_.erase(place); });
  }

  void later(env::Task task) {
    const Micros delay(loop_.world().rng().between(1, static_cast<uint64_t>(job_max_.count())));
    loop_.call_after(delay, [alive = std::weak_ptr(alive_), task = std::move(task)]() mutable {
      if (!alive.expired()) task();
    });
  }
  void save_oldest() {
    const Status saved = saves_.front()();
    FLUX_CHECK(saved.ok(), "{}", saved.to_string());
    saves_.pop_front();
  }
  Status flush_tables() {
    for (const auto& [id, each] : tables_) FLUX_RETURN_IF_ERROR(each->flush(fs_, dir_));
    return {};
  }
  std::shared_ptr<Table> table(GroupId group) {
    std::shared_ptr<Table>& found = tables_[group];
    if (found == nullptr) found = std::make_shared<Table>(group, options_.hash_seed);
    return found;
  }

  SimLoop& loop_;
  env::Fs& fs_;
  const std::string dir_;
  const engine::RocksOptions options_;
  const Micros job_max_;
  engine::LayerBudget budget_{rocksdb::NewLRUCache(options_.block_cache_bytes, 0)};
  std::map<GroupId, std::shared_ptr<Table>> tables_;
  // Jobs hold layers, so they must end before the budget.
  std::deque<absl::AnyInvocable<Status()>> saves_;
  std::list<absl::AnyInvocable<void()>> reads_;
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>();
};

}  // namespace

Result<std::unique_ptr<engine::RocksStore>> open_layered_store(SimLoop& loop, env::Fs& fs, const std::string& dir,
                                                               const engine::RocksOptions& options, Micros job_max) {
  auto store = std::make_unique<LayeredStore>(loop, fs, dir, options, job_max);
  FLUX_RETURN_IF_ERROR(store->read_files());
  return std::unique_ptr<engine::RocksStore>(std::move(store));
}

}  // namespace flux::sim
