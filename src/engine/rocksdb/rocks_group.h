// The records of one group in the shared RocksDB: the state below its layers.
#pragma once

#include <rocksdb/db.h>

#include <memory>

#include "engine/engine.h"
#include "engine/rocksdb/compactor.h"
#include "engine/rocksdb/layer.h"
#include "engine/rocksdb/rocks_keys.h"

namespace flux::engine {

// Changes of at least this size become a table file. Smaller ones go through a memtable, which all groups share.
inline uint64_t table_file_bytes_min(const rocksdb::Options& options) { return options.write_buffer_size / 32; }
// Erasing so much of a range is worth a compaction.
inline constexpr uint64_t kErasedBytesMany = 1_MiB;

// The functions that Engine has, too, follow its contract. One thread at a time may change the group, and any thread
// may read it.
class RocksGroup {
 public:
  RocksGroup(rocksdb::DB& db, Compactor& compactor, GroupId id) : db_(db), compactor_(compactor), group_(id) {}

  GroupId id() const { return group_; }
  // Returns the number of keys in kData. If the last load() was interrupted, empties the group first.
  Result<uint64_t> open();

  Result<bool> get(Family family, std::string_view key, PinnedValue& value) const;
  Status multi_get(std::span<Lookup* const> lookups, size_t bytes_max) const;
  // kWalk: for a short iteration. It fills the cache, and starts a compaction if it meets many deleted keys.
  enum class Use : uint8_t { kWalk, kCopy };
  std::unique_ptr<Snapshot> snapshot(Use use) const;
  Result<bool> get_durable(Family family, std::string_view key, std::string& value) const;
  uint64_t approximate_count(Family family, std::string_view low, std::string_view high) const;
  uint64_t approximate_bytes(Family family, std::string_view low, std::string_view high) const;

  // Writes all changes or none. After a power cut, the group has the state after one of these calls. `count` is the
  // number of keys in kData afterwards. Slow. It may be repeated only after kNoSpace.
  Status save(const LayerChanges& changes, uint64_t count);
  Status clear();
  // REQUIRES: the snapshot is verified.
  Status load(SnapshotReader& reader);

 private:
  // Passes the changes to a WriteBatch or an SstFileWriter, and returns the number of keys of kData that they erase.
  template <typename Out>
  Result<uint64_t> copy_changes(const LayerChanges& changes, uint64_t count, Out& out) const;
  Result<uint64_t> save_in_memtable(const LayerChanges& changes, uint64_t count);
  Result<uint64_t> save_in_file(const LayerChanges& changes, uint64_t count, const rocksdb::Options& options);
  Status ingest(const std::string& path);
  // Frees the disk space of a range, if that is much.
  void compact_if_large(Family family, std::string_view low, std::string_view high);
  Status load_records(SnapshotReader& reader);
  Status write_rocks(rocksdb::WriteBatch& batch);

  rocksdb::DB& db_;
  Compactor& compactor_;
  const GroupId group_;
  uint64_t erased_ = 0;  // keys, one by one, since their last compaction
};

}  // namespace flux::engine
