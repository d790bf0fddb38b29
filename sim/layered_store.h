// The store of a node with the engine rocksdb. Its engines are the product's, with their layers and fetches. Only
// RocksDB itself is replaced: each group has a table in memory, and a flush writes that to a file of the host's disk.
// So a process that ends loses all that was not flushed, as with RocksDB.
#pragma once

#include "engine/rocksdb/rocks_store.h"
#include "env/fs.h"
#include "world.h"

namespace flux::sim {

// Saves and reads are turns of `loop`, which take up to `job_max`. `loop` and `fs` outlive the store.
Result<std::unique_ptr<engine::RocksStore>> open_layered_store(SimLoop& loop, env::Fs& fs, const std::string& dir,
                                                               const engine::RocksOptions& options, Micros job_max);

}  // namespace flux::sim
