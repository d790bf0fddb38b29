#include "engine/rocksdb/rocks_store.h"

#include <rocksdb/db.h>
#include <rocksdb/rate_limiter.h>
#include <rocksdb/snapshot.h>
#include <rocksdb/write_buffer_manager.h>

#include <condition_variable>
#include <mutex>
#include <set>

#include "engine/rocksdb/layer_file.h"
#include "engine/rocksdb/old_rocks.h"
#include "engine/rocksdb/rocks_engine.h"
#include "engine/rocksdb/rocks_group.h"
#include "engine/rocksdb/rocks_iterator.h"
#include "engine/rocksdb/rocks_options.h"
#include "engine/rocksdb/rocks_readers.h"
#include "engine/rocksdb/rocks_slice.h"
#include "engine/rocksdb/rocks_status.h"
#include "engine/rocksdb/rocks_writer.h"

namespace flux::engine {
namespace {

uint64_t memtables_bytes(const RocksOptions& options, uint64_t cache_bytes) {
  return std::min(options.write_buffers_bytes, std::max(cache_bytes / 4, 1_MiB));
}

class RocksStoreImpl final : public RocksStore, public LayerHost {
 public:
  RocksStoreImpl(const RocksOptions& options, std::shared_ptr<rocksdb::Cache> cache)
      : options_(options), cache_(std::move(cache)), budget_(cache_) {}

  Status open_db(const std::string& dir, rocksdb::Options options) {
    const auto room = std::make_shared<RoomClaim>(options.env->GetFileSystem());
    const auto disk = std::make_shared<LayerFileKeeper>(room, dir);
    env_ = rocksdb::NewCompositeEnv(kIsOldRocks ? watching_tables(disk) : disk);
    options.env = env_.get();
    const RocksAccess access = options_.is_read_only ? RocksAccess::kRead : RocksAccess::kWrite;
    // A crash may have left this file.
    if (access == RocksAccess::kWrite) options.env->DeleteFile(layer_file_path(dir)).PermitUncheckedError();
    FLUX_TRY(db_, open_rocks(options, dir, access));
    compactor_ = std::make_unique<Compactor>(*db_, *room);
    return kIsOldRocks && access == RocksAccess::kWrite ? raise_sequence_above_zero(*db_) : Status();
  }

  Result<std::unique_ptr<Engine>> engine(GroupId group) override {
    {
      const std::lock_guard lock(mutex_);
      FLUX_CHECK(engines_.insert(group).second, "group {} has an engine", group);
    }
    return RocksEngine::open(*this, group, options_.hash_seed);
  }

  Result<std::vector<GroupId>> groups() override {
    FLUX_RETURN_IF_ERROR(writer_.wait(std::nullopt));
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
    writer_.submit(group, [this, group] { return RocksGroup(*db_, *compactor_, waits_, group).clear(); });
    return {};
  }

  // A caller waits for a flush that began after the call. Callers that wait for the same flush share it.
  Status flush() override {
    FLUX_RETURN_IF_ERROR(writer_.wait(std::nullopt));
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

  void reclaim(uint64_t room) override { compactor_->reclaim(room); }

  RocksStats stats() const override {
    RocksStats stats;
    using Properties = rocksdb::DB::Properties;
    stats.layer_bytes = budget_.layer_bytes();
    stats.unsaved_bytes = budget_.unsaved_bytes();
    stats.lacks_space = writer_.lacks_space();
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
    budget_.set_limit(bytes);
    db_->GetDBOptions().write_buffer_manager->SetBufferSize(memtables_bytes(options_, bytes));
  }

  uint64_t memory_used() const override {
    // Memtables already count as part of the cache.
    return budget_.layer_bytes() + cache_->GetUsage() + property(rocksdb::DB::Properties::kEstimateTableReadersMem);
  }

  std::shared_ptr<StoredGroup> stored(GroupId group) override {
    return std::make_shared<RocksGroup>(*db_, *compactor_, waits_, group);
  }
  Time now() const override { return std::chrono::steady_clock::now(); }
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
  DiskWaits waits_;
  std::unique_ptr<rocksdb::Env> env_;
  std::unique_ptr<rocksdb::DB> db_;
  std::unique_ptr<Compactor> compactor_;  // ends before the database
  RocksWriter writer_;                    // ends before both
  RocksReaders readers_{waits_};          // likewise
  std::mutex mutex_;                      // guards the members below
  std::condition_variable flush_done_;
  std::set<GroupId> engines_;
  bool flushing_ = false;
  uint64_t flushes_begun_ = 0;
  uint64_t flushes_done_ = 0;
};

rocksdb::Options options_for(const RocksOptions& options, const std::shared_ptr<rocksdb::Cache>& cache) {
  rocksdb::Options out = common_options(cache);
  out.create_if_missing = !options.is_read_only;
  if (options.env != nullptr) out.env = options.env;
  out.write_buffer_manager =
      std::make_shared<rocksdb::WriteBufferManager>(memtables_bytes(options, options.block_cache_bytes), cache);
  out.write_buffer_size = std::min(options.write_buffer_bytes, options.block_cache_bytes / 8);
  out.max_write_buffer_number = 4;
  out.max_background_jobs = options.background_threads;
  out.max_bytes_for_level_base = std::clamp(options.block_cache_bytes, 8_MiB, 1_GiB);  // four layers
  if (options.background_bytes_per_second > 0) {
    out.rate_limiter.reset(rocksdb::NewGenericRateLimiter(static_cast<int64_t>(options.background_bytes_per_second)));
  }
  return out;
}

}  // namespace

std::optional<std::string> RocksStore::library_warning() {
  if (!kIsOldRocks) return std::nullopt;
  return fmt::format(
      "this build has RocksDB {}.{}, which can lose data after a disk error; use a build with 9.10 or later",
      ROCKSDB_MAJOR, ROCKSDB_MINOR);
}

Result<std::unique_ptr<RocksStore>> RocksStore::open(const std::string& dir, const RocksOptions& options) {
  const std::shared_ptr<rocksdb::Cache> cache = rocksdb::NewLRUCache(options.block_cache_bytes);
  auto store = std::make_unique<RocksStoreImpl>(options, cache);
  FLUX_RETURN_IF_ERROR(store->open_db(dir, options_for(options, cache)));
  return std::unique_ptr<RocksStore>(std::move(store));
}

}  // namespace flux::engine
