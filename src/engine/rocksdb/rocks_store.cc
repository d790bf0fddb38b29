#include "engine/rocksdb/rocks_store.h"

#include <rocksdb/cache.h>
#include <rocksdb/db.h>
#include <rocksdb/filter_policy.h>
#include <rocksdb/options.h>
#include <rocksdb/rate_limiter.h>
#include <rocksdb/snapshot.h>
#include <rocksdb/table.h>
#include <rocksdb/write_buffer_manager.h>

#include <array>
#include <condition_variable>
#include <cstdio>
#include <mutex>
#include <set>

#include "base/log.h"
#include "engine/rocksdb/layer_file.h"
#include "engine/rocksdb/rocks_engine.h"
#include "engine/rocksdb/rocks_iterator.h"
#include "engine/rocksdb/rocks_slice.h"
#include "engine/rocksdb/rocks_status.h"

namespace flux::engine {
namespace {

// Passes RocksDB's messages to the log of the process. With its own log file, RocksDB aborts when the disk is full.
class RocksLogger final : public rocksdb::Logger {
 public:
  void Logv(const char* format, va_list arguments) override { Logv(rocksdb::INFO_LEVEL, format, arguments); }
  void Logv(rocksdb::InfoLogLevel severity, const char* format, va_list arguments) override {
    // RocksDB gives this warning for every file that it ingests.
    const bool is_usual = std::string_view(format).find("opened without unique ID") != std::string_view::npos;
    const bool is_trouble = severity >= rocksdb::WARN_LEVEL && severity <= rocksdb::FATAL_LEVEL && !is_usual;
    const log::Level level = is_trouble ? log::Level::kWarn : log::Level::kDebug;
    if (!log::enabled(level)) return;
    std::array<char, 4_KiB> line{};
    std::vsnprintf(line.data(), line.size(), format, arguments);
    log::write(level, fmt::format("RocksDB: {}", line.data()));
  }
};

uint64_t memtables_bytes(const RocksOptions& options, uint64_t cache_bytes) {
  return std::min(options.write_buffers_bytes, std::max(cache_bytes / 4, 1_MiB));
}

class RocksStoreImpl final : public RocksStore, public RocksHost {
 public:
  RocksStoreImpl(const RocksOptions& options, std::shared_ptr<rocksdb::Cache> cache)
      : options_(options), cache_(std::move(cache)), budget_(cache_) {}

  Status open_db(const std::string& dir, rocksdb::Options options) {
    env_ =
        rocksdb::NewCompositeEnv(watching_tables(std::make_shared<LayerFileKeeper>(options.env->GetFileSystem(), dir)));
    options.env = env_.get();
    rocksdb::DB* db = nullptr;
    if (options_.is_read_only) {
      FLUX_RETURN_IF_ERROR(from_rocks(rocksdb::DB::OpenForReadOnly(options, dir, &db), "open " + dir));
    } else {
      // RocksDB would warn of a missing directory before it creates one.
      FLUX_RETURN_IF_ERROR(from_rocks(options.env->CreateDirIfMissing(dir), "create " + dir));
      options.env->DeleteFile(layer_file_path(dir)).PermitUncheckedError();  // a crash may have left it
      FLUX_RETURN_IF_ERROR(from_rocks(rocksdb::DB::Open(options, dir, &db), "open " + dir));
    }
    db_.reset(db);
    compactor_ = std::make_unique<Compactor>(*db_);
    return options_.is_read_only ? Status() : raise_sequence_above_zero();
  }

  Result<std::unique_ptr<Engine>> engine(GroupId group) override {
    {
      const std::lock_guard lock(mutex_);
      FLUX_CHECK(engines_.insert(group).second, "group {} has an engine", group);
    }
    return RocksEngine::open(*this, group, options_.hash_seed);
  }

  Result<std::vector<GroupId>> groups() override {
    FLUX_RETURN_IF_ERROR(writer_.wait());
    std::vector<GroupId> groups;
    const std::unique_ptr<rocksdb::Iterator> it(db_->NewIterator({}));
    for (it->SeekToFirst(); it->Valid(); it->Seek(group_end(groups.back()))) {
      if (it->key().size() < kKeyPrefixBytes) return Status(ErrorCode::kCorruption, "RocksDB: a key without a group");
      groups.push_back(group_of(view(it->key())));
    }
    FLUX_RETURN_IF_ERROR(from_rocks(it->status(), "listing groups"));
    return groups;
  }

  Status remove(GroupId group) override {
    {
      const std::lock_guard lock(mutex_);
      FLUX_CHECK(!engines_.contains(group), "group {} has an engine", group);
    }
    // A new engine of the group would have to wait for the job, and so for the layers of all other groups.
    if (!writer_.has_jobs(group) && is_empty(group)) return {};
    writer_.submit(group, [this, group] { return RocksGroup(*db_, *compactor_, group).clear(); });
    return {};
  }

  // A caller waits for a flush that began after the call. Callers that wait for the same flush share it.
  Status flush() override {
    FLUX_RETURN_IF_ERROR(writer_.wait());
    std::unique_lock lock(mutex_);
    const uint64_t wanted = flushes_begun_ + 1;
    while (flushes_done_ < wanted) {
      if (flushing_) {
        flush_done_.wait(lock);
        continue;
      }
      flushing_ = true;
      const uint64_t mine = ++flushes_begun_;
      lock.unlock();
      Status status = from_rocks(db_->Flush({}), "flush");
      lock.lock();
      flushing_ = false;
      flush_done_.notify_all();
      if (!status.ok()) return status;
      flushes_done_ = mine;
    }
    return {};
  }

  RocksStats stats() const override {
    RocksStats stats;
    using Properties = rocksdb::DB::Properties;
    stats.layer_bytes = budget_.layer_bytes();
    stats.memtable_bytes = property(Properties::kCurSizeAllMemTables);
    stats.block_cache_bytes = property(Properties::kBlockCacheUsage);
    stats.table_readers_bytes = property(Properties::kEstimateTableReadersMem);
    stats.sst_bytes = property(Properties::kTotalSstFilesSize);
    stats.pending_compaction_bytes = property(Properties::kEstimatePendingCompactionBytes);
    stats.write_stalled =
        property(Properties::kIsWriteStopped) != 0 || property(Properties::kActualDelayedWriteRate) != 0;
    return stats;
  }

  void limit_memory(uint64_t bytes) override {
    const uint64_t cache_bytes = std::min(options_.block_cache_bytes, bytes);
    budget_.set_limit(cache_bytes);
    db_->GetDBOptions().write_buffer_manager->SetBufferSize(memtables_bytes(options_, cache_bytes));
  }

  uint64_t memory_used() const override {
    // Memtables already count as part of the cache.
    return budget_.layer_bytes() + cache_->GetUsage() + property(rocksdb::DB::Properties::kEstimateTableReadersMem);
  }

  rocksdb::DB& db() override { return *db_; }
  Compactor& compactor() override { return *compactor_; }
  LayerBudget& budget() override { return budget_; }
  RocksWriter& writer() override { return writer_; }
  RocksReaders& readers() override { return readers_; }
  bool is_read_only() const override { return options_.is_read_only; }
  Status flush_all() override { return flush(); }
  void engine_closed(GroupId group) override {
    const std::lock_guard lock(mutex_);
    engines_.erase(group);
  }

 private:
  // Before version 9.10, a compaction drops all its keys while a snapshot with the sequence number 0 is open. Ingested
  // files may leave the number there. Any write raises it, even the deletion of a key that never exists.
  Status raise_sequence_above_zero() {
    if (db_->GetLatestSequenceNumber() != 0) return {};
    rocksdb::WriteOptions options;
    options.disableWAL = true;
    return from_rocks(db_->Delete(options, ""), "open");
  }
  bool is_empty(GroupId group) const {
    rocksdb::ManagedSnapshot now(db_.get());
    const auto it =
        iterate_rocks(*db_, *now.snapshot(), group_prefix(group), group_end(group), Direction::kForward, nullptr);
    return !it->valid() && it->status().ok();
  }
  uint64_t property(const std::string& name) const {
    uint64_t value = 0;
    db_->GetIntProperty(name, &value);
    return value;
  }

  const RocksOptions options_;
  const std::shared_ptr<rocksdb::Cache> cache_;  // shared with the database
  LayerBudget budget_;
  std::unique_ptr<rocksdb::Env> env_;
  std::unique_ptr<rocksdb::DB> db_;
  std::unique_ptr<Compactor> compactor_;  // ends before the database
  RocksWriter writer_;                    // ends before both
  RocksReaders readers_;                  // likewise
  std::mutex mutex_;                      // guards the members below
  std::condition_variable flush_done_;
  std::set<GroupId> engines_;
  bool flushing_ = false;
  uint64_t flushes_begun_ = 0;
  uint64_t flushes_done_ = 0;
};

rocksdb::Options options_for(const RocksOptions& options, const std::shared_ptr<rocksdb::Cache>& cache) {
  rocksdb::BlockBasedTableOptions table;
  table.block_cache = cache;
  table.filter_policy.reset(rocksdb::NewBloomFilterPolicy(10));
  // Indexes and filters count against the cache. In partitions, a miss loads a few KiB of them, and not megabytes.
  table.cache_index_and_filter_blocks = true;
  table.pin_l0_filter_and_index_blocks_in_cache = true;
  table.index_type = rocksdb::BlockBasedTableOptions::kTwoLevelIndexSearch;
  table.partition_filters = true;
  table.block_size = 4_KiB;  // a miss decompresses a whole block
  table.format_version = 5;

  rocksdb::Options out;
  out.create_if_missing = !options.is_read_only;
  if (options.env != nullptr) out.env = options.env;
  out.info_log = std::make_shared<RocksLogger>();
  out.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
  out.write_buffer_manager =
      std::make_shared<rocksdb::WriteBufferManager>(memtables_bytes(options, options.block_cache_bytes), cache);
  out.write_buffer_size = std::min(options.write_buffer_bytes, options.block_cache_bytes / 8);
  out.max_write_buffer_number = 4;
  out.max_background_jobs = options.background_threads;
  out.max_open_files = 1024;
  out.level_compaction_dynamic_level_bytes = true;
  out.max_bytes_for_level_base = std::clamp(options.block_cache_bytes, 8_MiB, 1_GiB);  // four layers
  out.bytes_per_sync = 1_MiB;
  out.compression = rocksdb::kLZ4Compression;
  if (options.background_bytes_per_second > 0) {
    out.rate_limiter.reset(rocksdb::NewGenericRateLimiter(static_cast<int64_t>(options.background_bytes_per_second)));
  }
  return out;
}

}  // namespace

Result<std::unique_ptr<RocksStore>> RocksStore::open(const std::string& dir, const RocksOptions& options) {
  const std::shared_ptr<rocksdb::Cache> cache = rocksdb::NewLRUCache(options.block_cache_bytes);
  auto store = std::make_unique<RocksStoreImpl>(options, cache);
  FLUX_RETURN_IF_ERROR(store->open_db(dir, options_for(options, cache)));
  return std::unique_ptr<RocksStore>(std::move(store));
}

}  // namespace flux::engine
