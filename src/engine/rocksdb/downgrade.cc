#include "engine/rocksdb/downgrade.h"

#include <rocksdb/convenience.h>
#include <rocksdb/listener.h>
#include <rocksdb/version.h>

#include <algorithm>
#include <atomic>
#include <future>
#include <vector>

#include "base/log.h"
#include "base/types.h"
#include "engine/rocksdb/rocks_options.h"
#include "engine/rocksdb/rocks_status.h"

namespace flux::engine {

#if ROCKSDB_MAJOR < 8
Status downgrade_store(const std::string& dir, std::optional<Millis>) {
  const Status status = open_rocks(common_options(rocksdb::NewLRUCache(32_MiB)), dir, RocksAccess::kRead).status();
  return status.ok() ? status : status.with("this build has the old RocksDB itself; use one with 9.10 or later");
}
#else
namespace {

struct Table : rocksdb::SstFileMetaData {
  int level = 0;
};

// GetLiveFilesMetaData() would leave the bounds empty.
std::vector<Table> tables_of(rocksdb::DB& db) {
  rocksdb::ColumnFamilyMetaData family;
  db.GetColumnFamilyMetaData(&family);
  std::vector<Table> tables;
  for (const rocksdb::LevelMetaData& level : family.levels) {
    for (const rocksdb::SstFileMetaData& file : level.files) tables.push_back({file, level.level});
  }
  return tables;
}

// The compaction of a range may leave new bounds beside it. After so many, the whole store is compacted.
constexpr int kPartialCompactionsMax = 16;

// The bound of a table is a key, a byte for its type, and seven for its sequence number. Where a compaction has cut an
// erased range, the type is one that 7.8 does not know.
bool has_new_bound(const Table& table) {
  constexpr size_t kTrailerBytes = 8;
  constexpr uint8_t kLastOldType = 0x16;
  const auto is_new = [](const std::string& bound) {
    return bound.size() < kTrailerBytes || static_cast<uint8_t>(bound[bound.size() - kTrailerBytes]) > kLastOldType;
  };
  return is_new(table.smallest) || is_new(table.largest);
}

// 7.8 orders the tables of level 0 by their sequence numbers, and later versions by their epochs.
bool has_one_order(std::vector<Table> first_level) {
  std::ranges::sort(first_level, {}, &Table::epoch_number);
  const auto disagree = [](const Table& older, const Table& newer) {
    return older.largest_seqno >= newer.smallest_seqno;
  };
  return std::ranges::adjacent_find(first_level, disagree) == first_level.end();
}

class DowngradeProgress final : public rocksdb::EventListener {
 public:
  void OnTableFileCreated(const rocksdb::TableFileCreationInfo& table) override {
    if (table.status.ok()) log::info("RocksDB: {} MiB are rewritten", (bytes_ += table.file_size) / 1_MiB);
  }

 private:
  std::atomic<uint64_t> bytes_ = 0;
};

class Downgrade {
 public:
  explicit Downgrade(rocksdb::DB& db) : db_(db) {}

  Status run_for(std::optional<Millis> time_max) {
    tables_ = tables_of(db_);
    if (is_done()) return {};
    Status too_slow(ErrorCode::kTimeout, "some tables of RocksDB must still be rewritten");
    if (time_max == Millis(0)) return too_slow;
    std::future<Status> done = std::async(std::launch::async, [this] { return run(); });
    if (!time_max || done.wait_for(*time_max) == std::future_status::ready) return done.get();
    rocksdb::CancelAllBackgroundWork(&db_);
    done.wait();
    return too_slow;
  }

 private:
  bool is_done() const { return std::ranges::none_of(tables_, has_new_bound) && has_one_order(tables_of_level(0)); }

  Status run() {
    for (int compactions = 0;; ++compactions) {
      tables_ = tables_of(db_);
      if (is_done()) return {};
      log::info("RocksDB: compacting tables, so that older releases can open the data");
      const auto refused = std::ranges::find_if(tables_, has_new_bound);
      if (compactions > kPartialCompactionsMax) return {ErrorCode::kIo, "RocksDB: compactions leave new bounds"};
      if (compactions == kPartialCompactionsMax) {
        FLUX_RETURN_IF_ERROR(compact(std::ranges::min(tables_, {}, &Table::smallestkey).smallestkey,
                                     std::ranges::max(tables_, {}, &Table::largestkey).largestkey));
      } else {
        FLUX_RETURN_IF_ERROR(refused != tables_.end() ? compact(refused->smallestkey, refused->largestkey)
                                                      : empty_first_level());
      }
    }
  }

  std::vector<Table> tables_of_level(int level) const {
    std::vector<Table> found;
    std::ranges::copy_if(tables_, std::back_inserter(found), [&](const Table& each) { return each.level == level; });
    return found;
  }

  // The last level keeps no erased ranges.
  Status compact(const std::string& first, const std::string& last) {
    rocksdb::CompactRangeOptions options;
    options.bottommost_level_compaction = rocksdb::BottommostLevelCompaction::kForceOptimized;
    const rocksdb::Slice begin(first), end(last);
    return from_rocks(db_.CompactRange(options, &begin, &end), "compact");
  }

  Status empty_first_level() {
    const rocksdb::Options settings = db_.GetOptions();
    int next = settings.num_levels - 1;
    for (const Table& each : tables_) next = each.level > 0 ? std::min(next, each.level) : next;
    std::vector<std::string> names;
    for (const Table& each : tables_of_level(0)) names.push_back(each.name);
    rocksdb::CompactionOptions options;
    options.compression = rocksdb::kDisableCompressionOption;  // that of the store
    options.output_file_size_limit = settings.target_file_size_base;
    return from_rocks(db_.CompactFiles(options, names, next), "compact");
  }

  rocksdb::DB& db_;
  std::vector<Table> tables_;
};

}  // namespace

Status downgrade_store(const std::string& dir, std::optional<Millis> time_max) {
  rocksdb::Options settings = common_options(rocksdb::NewLRUCache(32_MiB));
  settings.disable_auto_compactions = true;
  settings.listeners.push_back(std::make_shared<DowngradeProgress>());
  // A manifest keeps the bounds of deleted tables, and each opening begins a new one.
  for (int opening = 0; opening < 2; ++opening) {
    FLUX_TRY(const std::unique_ptr<rocksdb::DB> db, open_rocks(settings, dir, RocksAccess::kWrite));
    FLUX_RETURN_IF_ERROR(Downgrade(*db).run_for(opening == 0 ? time_max : Millis(0)));
    FLUX_RETURN_IF_ERROR(from_rocks(db->Close(), "close " + dir));
  }
  return {};
}
#endif

}  // namespace flux::engine
