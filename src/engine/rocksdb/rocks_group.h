// The records of one group in the shared RocksDB: the state below its layers.
#pragma once

#include <rocksdb/db.h>

#include <memory>

#include "engine/engine.h"
#include "engine/rocksdb/compactor.h"
#include "engine/rocksdb/disk_waits.h"
#include "engine/rocksdb/layer_host.h"
#include "engine/rocksdb/rocks_keys.h"

namespace flux::engine {

// Changes of at least this size become a table file. Smaller ones go through a memtable, which all groups share.
inline uint64_t table_file_bytes_min(const rocksdb::Options& options) { return options.write_buffer_size / 32; }

class RocksGroup final : public StoredGroup {
 public:
  RocksGroup(rocksdb::DB& db, Compactor& compactor, DiskWaits& waits, GroupId id)
      : db_(db), compactor_(compactor), waits_(waits), group_(id) {}

  GroupId id() const override { return group_; }
  Result<uint64_t> open() override;
  Result<bool> get(Family family, std::string_view key, PinnedValue& value) const override;
  Status multi_get(std::span<Lookup* const> lookups, size_t bytes_max) const override;
  bool waits_for_disk(Family family) const override { return waits_.is_slow(family); }
  void note_hits(Family family, uint64_t lookups) const override { waits_.note_hits(family, lookups); }
  std::unique_ptr<Snapshot> snapshot(Use use) const override;
  Result<bool> get_durable(Family family, std::string_view key, std::string& value) const override;
  uint64_t approximate_count(Family family, std::string_view low, std::string_view high) const override;
  uint64_t approximate_bytes(Family family, std::string_view low, std::string_view high) const override;
  Status save(const LayerChanges& changes, uint64_t count) override;
  Status clear() override;
  Status load(SnapshotReader& reader) override;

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
  DiskWaits& waits_;
  const GroupId group_;
  uint64_t erased_ = 0;  // keys, one by one, since their last compaction
};

}  // namespace flux::engine
