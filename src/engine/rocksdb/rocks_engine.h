// The engine of one group, in the shared RocksDB.
#pragma once

#include <rocksdb/db.h>
#include <rocksdb/write_batch.h>

#include <memory>

#include "engine/engine.h"
#include "engine/rocksdb/compactor.h"
#include "engine/rocksdb/rocks_keys.h"

namespace flux::engine {

// The part of the store that an engine uses.
class RocksHost {
 public:
  virtual ~RocksHost() = default;
  virtual rocksdb::DB& db() = 0;
  virtual Compactor& compactor() = 0;
  virtual Status flush_all() = 0;
  virtual void engine_closed(GroupId group) = 0;
};

class RocksEngine final : public Engine {
 public:
  // Reads the number of keys. If the last load() was interrupted, empties the group.
  static Result<std::unique_ptr<Engine>> open(RocksHost& host, GroupId group);
  ~RocksEngine() override;

  Result<bool> get(Family family, std::string_view key, PinnedValue& value) override;
  Status multi_get(std::span<Lookup> lookups, size_t bytes_max) override;
  std::unique_ptr<Iterator> iterate(Family family, std::string_view low, std::string_view high) override;
  std::unique_ptr<Iterator> iterate_backward(Family family, std::string_view low, std::string_view high) override;
  std::unique_ptr<Snapshot> snapshot() override;
  Status write(Batch&& batch) override;
  Status clear() override;
  Status load(SnapshotReader& reader) override;
  uint64_t count() const override { return count_; }
  Result<uint64_t> count_range(Family family, std::string_view low, std::string_view high) const override;
  uint64_t approximate_count(Family family, std::string_view low, std::string_view high) const override;
  uint64_t approximate_bytes(Family family, std::string_view low, std::string_view high) const override;
  uint64_t memory_used() const override { return 0; }
  Status flush() override { return host_.flush_all(); }
  Result<bool> get_durable(Family family, std::string_view key, std::string& value) const override;

 private:
  RocksEngine(RocksHost& host, GroupId group) : host_(host), db_(host.db()), group_(group), key_(group) {}

  Status load_records(SnapshotReader& reader);
  Status write_rocks(rocksdb::WriteBatch& batch);
  // Frees the disk space of what a batch has erased, if that is much.
  void compact_erased(const Batch& batch);

  RocksHost& host_;
  rocksdb::DB& db_;
  const GroupId group_;
  RocksKey key_;
  uint64_t count_ = 0;
  uint64_t erased_ = 0;  // keys, one by one, since their last compaction
};

}  // namespace flux::engine
