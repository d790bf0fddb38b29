// How FluxKV configures and opens RocksDB.
#pragma once

#include <rocksdb/cache.h>
#include <rocksdb/db.h>

#include <memory>
#include <string>

#include "engine/rocksdb/rocks_store.h"

namespace flux::engine {

// The size of all memtables together.
uint64_t memtables_bytes(const RocksOptions& options, uint64_t cache_bytes);
rocksdb::Options options_for(const RocksOptions& options, const std::shared_ptr<rocksdb::Cache>& cache);

enum class RocksAccess : uint8_t { kRead, kWrite };
// kCorruption, and nothing is changed, if the directory has tables but no database.
Result<std::unique_ptr<rocksdb::DB>> open_rocks(const rocksdb::Options& options, const std::string& dir,
                                                RocksAccess access);

}  // namespace flux::engine
