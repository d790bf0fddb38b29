#include "node/storage/engines.h"

#include <utility>

#include "engine/memory/memory_engine.h"

namespace flux::node {

Result<std::unique_ptr<Engines>> Engines::open(const StorageOptions& options, uint64_t entropy) {
  std::unique_ptr<Engines> engines(new Engines(entropy));
  if (options.engine == EngineKind::kRocksDb) {
    FLUX_TRY(engines->rocks_, engine::RocksStore::open(options.data_dir + "/rocksdb",
                                                       {.block_cache_bytes = options.rocksdb_cache_bytes,
                                                        .write_buffers_bytes = options.rocksdb_write_buffer_bytes,
                                                        .hash_seed = entropy}));
  }
  return engines;
}

Result<std::unique_ptr<engine::Engine>> Engines::make(GroupId group) {
  if (rocks_) return rocks_->engine(group);
  return engine::make_memory_engine({.hash_seed = entropy_});
}

Status Engines::remove(GroupId group) { return rocks_ ? rocks_->remove(group) : Status(); }

Status Engines::flush() { return rocks_ ? rocks_->flush() : Status(); }

}  // namespace flux::node
