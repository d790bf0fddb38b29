#include "engine/rocksdb/rocks_options.h"

#include <rocksdb/filter_policy.h>
#include <rocksdb/listener.h>
#include <rocksdb/table.h>
#include <rocksdb/version.h>

#include <algorithm>
#include <array>
#include <cstdio>

#include "base/log.h"
#include "base/types.h"
#include "engine/rocksdb/rocks_status.h"

namespace flux::engine {
namespace {

// Parts of warnings that need no operator.
constexpr std::string_view kUsualWarnings[] = {
    "opened without unique ID",    // for each file that is ingested
    "Tail prefetch size",          // likewise
    "epoch numbers are inferred",  // for a store of version 7.8
    "Trivially move files",        // an opening closes gaps between levels
    "from from_level-",            // likewise
    "DB::Open() failed",           // the caller reports it
};

// Passes RocksDB's messages to the log of the process. With its own log file, RocksDB aborts when the disk is full.
class RocksLogger final : public rocksdb::Logger {
 public:
  void Logv(const char* format, va_list arguments) override { Logv(rocksdb::INFO_LEVEL, format, arguments); }
  void Logv(rocksdb::InfoLogLevel severity, const char* format, va_list arguments) override {
    const bool is_usual = std::ranges::any_of(
        kUsualWarnings, [&](std::string_view words) { return std::string_view(format).find(words) != words.npos; });
    const bool is_trouble = severity >= rocksdb::WARN_LEVEL && severity <= rocksdb::FATAL_LEVEL && !is_usual;
    const log::Level level = is_trouble ? log::Level::kWarn : log::Level::kDebug;
    if (!log::enabled(level)) return;
    std::array<char, 4_KiB> line{};
    std::vsnprintf(line.data(), line.size(), format, arguments);
    log::write(level, fmt::format("RocksDB: {}", line.data()));
  }
};

// Debian builds RocksDB with assertions. One of them ends the process if a compaction has no keys left and cannot write
// its empty table, before RocksDB has logged the cause.
class TableFailures final : public rocksdb::EventListener {
 public:
  void OnTableFileCreated(const rocksdb::TableFileCreationInfo& table) override {
    if (table.status.IsIOError()) log::error("RocksDB: cannot write a table: {}", table.status.ToString());
  }
};

// Without the file CURRENT, RocksDB creates an empty database, and then deletes all tables as unused.
Status prepare_directory(rocksdb::Env& env, const std::string& dir) {
  // RocksDB would warn of a missing directory before it creates one.
  FLUX_RETURN_IF_ERROR(from_rocks(env.CreateDirIfMissing(dir), "create " + dir));
  std::vector<std::string> names;
  FLUX_RETURN_IF_ERROR(from_rocks(env.GetChildren(dir, &names), "list " + dir));
  const auto is_table = [](const std::string& name) { return name.ends_with(".sst"); };
  if (std::ranges::count(names, "CURRENT") > 0 || std::ranges::none_of(names, is_table)) return {};
  return {ErrorCode::kCorruption,
          fmt::format("RocksDB: {} has tables, but its file CURRENT is missing. Restore that file, or replace the node",
                      dir)};
}

}  // namespace

rocksdb::Options common_options(const std::shared_ptr<rocksdb::Cache>& cache) {
  rocksdb::BlockBasedTableOptions table;
  table.block_cache = cache;
  table.filter_policy.reset(rocksdb::NewBloomFilterPolicy(10));
  // Indexes and filters count against the cache. In partitions, a miss loads a few KiB of them, and not megabytes.
  table.cache_index_and_filter_blocks = true;
  table.pin_l0_filter_and_index_blocks_in_cache = true;
  table.index_type = rocksdb::BlockBasedTableOptions::kTwoLevelIndexSearch;
  table.partition_filters = true;
  table.block_size = 4_KiB;  // a miss decompresses a whole block
  table.format_version = 5;  // the newest that RocksDB 7.8 reads

  rocksdb::Options out;
  out.info_log = std::make_shared<RocksLogger>();
  out.listeners.push_back(std::make_shared<TableFailures>());
  out.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
  out.max_open_files = 1024;
  out.level_compaction_dynamic_level_bytes = true;
  out.bytes_per_sync = 1_MiB;
  out.manifest_preallocation_size = 0;  // on a full disk it would take the room of the other files of an opening
  out.compression = rocksdb::kLZ4Compression;
  return out;
}

Result<std::unique_ptr<rocksdb::DB>> open_rocks(const rocksdb::Options& options, const std::string& dir,
                                                RocksAccess access) {
  // RocksDB would leave a directory behind, also where it may create no store.
  if (!options.create_if_missing && options.env->FileExists(dir).IsNotFound()) {
    return Status(ErrorCode::kIo, fmt::format("RocksDB: the directory {} is missing", dir));
  }
  if (access == RocksAccess::kWrite) FLUX_RETURN_IF_ERROR(prepare_directory(*options.env, dir));
#if ROCKSDB_MAJOR < 10
  rocksdb::DB* db = nullptr;
#else
  std::unique_ptr<rocksdb::DB> db;
#endif
  const rocksdb::Status status = access == RocksAccess::kRead ? rocksdb::DB::OpenForReadOnly(options, dir, &db)
                                                              : rocksdb::DB::Open(options, dir, &db);
  FLUX_RETURN_IF_ERROR(from_rocks(status, "open " + dir));
  return std::unique_ptr<rocksdb::DB>(std::move(db));  // NOLINT(performance-move-const-arg): see the two types
}

}  // namespace flux::engine
