// Iteration over a group's records in RocksDB.
//
// RocksDB before 8.7 ignores an error that it meets on its way from one table file into the next, and goes on without
// the rest of that level. So this iterator checks each step that enters a table (docs/design/0029-layers.md).
#pragma once

#include <rocksdb/db.h>
#include <rocksdb/file_system.h>

#include <memory>
#include <string>

#include "engine/engine.h"
#include "engine/rocksdb/compactor.h"

namespace flux::engine {

enum class Direction : uint8_t { kForward, kBackward };

// Iterates over [start, end), which are keys of RocksDB. With a compactor, the iteration fills the cache, and starts a
// compaction if it meets many deleted keys. REQUIRES: `db` has a file system from watching_tables().
std::unique_ptr<Iterator> iterate_rocks(rocksdb::DB& db, const rocksdb::Snapshot& snapshot, std::string start,
                                        std::string end, Direction direction, Compactor* compactor);

// Returns a file system that tells iterators of the tables that RocksDB tries to open.
std::shared_ptr<rocksdb::FileSystem> watching_tables(const std::shared_ptr<rocksdb::FileSystem>& disk);

}  // namespace flux::engine
