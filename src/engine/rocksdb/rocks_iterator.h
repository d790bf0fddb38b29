// Iteration over a group's records in RocksDB.
#pragma once

#include <rocksdb/db.h>

#include <memory>
#include <string>

#include "engine/engine.h"
#include "engine/rocksdb/compactor.h"
#include "engine/rocksdb/disk_waits.h"

namespace flux::engine {

enum class Direction : uint8_t { kForward, kBackward };

// Iterates over [start, end), which are keys of RocksDB. With a compactor, the iteration fills the cache, and starts a
// compaction if it meets many deleted keys. `waits` hears of the steps that read the disk, as lookups of `family`.
std::unique_ptr<Iterator> iterate_rocks(rocksdb::DB& db, const rocksdb::Snapshot& snapshot, std::string start,
                                        std::string end, Direction direction, Compactor* compactor,
                                        DiskWaits* waits = nullptr, Family family = Family::kData);

}  // namespace flux::engine
