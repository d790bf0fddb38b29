// How FluxKV configures and opens RocksDB.
#pragma once

#include <rocksdb/cache.h>
#include <rocksdb/db.h>

#include <memory>
#include <string>

#include "base/status.h"

namespace flux::engine {

// The format of the tables, and the logging. Sizes have RocksDB's defaults.
rocksdb::Options common_options(const std::shared_ptr<rocksdb::Cache>& cache);

enum class RocksAccess : uint8_t { kRead, kWrite };
// kCorruption, and nothing is changed, if the directory has tables but no database.
Result<std::unique_ptr<rocksdb::DB>> open_rocks(const rocksdb::Options& options, const std::string& dir,
                                                RocksAccess access);

}  // namespace flux::engine
