// Guards against bugs of RocksDB before 9.10, for systems on which no later one can be had (cmake/rocksdb.cmake).
#pragma once

#include <rocksdb/db.h>
#include <rocksdb/file_system.h>
#include <rocksdb/version.h>

#include <memory>

#include "base/status.h"

namespace flux::engine {

inline constexpr bool kIsOldRocks = ROCKSDB_MAJOR * 100 + ROCKSDB_MINOR < 910;

// A compaction drops all its keys while a snapshot with the sequence number 0 is open. Ingested files may leave the
// number there, so a store raises it when it opens.
Status raise_sequence_above_zero(rocksdb::DB& db);

// An iterator ignores an error that it meets on its way from one table file into the next, and goes on without the rest
// of that level. This one checks each step that enters a table. It misses errors inside an erased range, and a file
// that is unreadable as a whole if deleted keys lie on both its sides.
// REQUIRES: `db` has a file system from watching_tables(). The walk begins at a bound, and has one direction.
std::unique_ptr<rocksdb::Iterator> new_checking_iterator(rocksdb::DB& db, rocksdb::ReadOptions options);
// Returns a file system that tells those iterators of the tables that RocksDB tries to open.
std::shared_ptr<rocksdb::FileSystem> watching_tables(const std::shared_ptr<rocksdb::FileSystem>& disk);

}  // namespace flux::engine
