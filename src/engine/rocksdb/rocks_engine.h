// The engine of one group on disk: layers in memory, on top of its records in the shared RocksDB.
//
// Changes go to the open layer. When that is full, it is sealed at the end of a write(), and the store's writer saves
// it. So RocksDB always has the state after some write() (docs/design/0029-layers.md).
#pragma once

#include <deque>
#include <memory>
#include <optional>
#include <vector>

#include "engine/engine.h"
#include "engine/rocksdb/fetcher.h"
#include "engine/rocksdb/layer_host.h"
#include "engine/rocksdb/unsaved_layers.h"

namespace flux::engine {

class RocksEngine final : public Engine {
 public:
  // Reads the number of keys. If the last load() was interrupted, empties the group.
  static Result<std::unique_ptr<Engine>> open(LayerHost& host, GroupId group, uint64_t hash_seed);
  // Seals the open layer, and does not wait until it is saved.
  ~RocksEngine() override;

  Result<bool> get(Family family, std::string_view key, PinnedValue& value) override;
  Status multi_get(std::span<Lookup> lookups, size_t bytes_max) override;
  void prefetch(Family family, std::span<const std::string_view> keys) override;
  bool reads_disk() const override { return true; }
  size_t disk_bytes_per_key() const override { return fetcher_.usual_bytes(); }
  bool waits_for_disk(Family family) const override { return stored_->waits_for_disk(family); }
  Batch::Found find_in_memory(std::string_view key, PinnedValue& value) override;
  bool fetch(std::span<const std::string_view> keys, std::vector<Rehearsal> rehearsals,
             absl::AnyInvocable<void()> done) override;
  std::unique_ptr<Iterator> iterate(Family family, std::string_view low, std::string_view high) override;
  std::unique_ptr<Iterator> iterate_backward(Family family, std::string_view low, std::string_view high) override;
  std::unique_ptr<Snapshot> snapshot() override { return state(StoredGroup::Use::kCopy); }
  std::unique_ptr<Snapshot> snapshot_to_read() override { return state(StoredGroup::Use::kWalk); }
  Status write(Batch&& batch) override;
  Status write_part(Batch&& batch) override;
  bool put_now(Family family, std::string_view key, std::string_view value, Existed existed) override;
  Status clear() override;
  Status load(SnapshotReader& reader) override;
  bool is_behind() const override;
  void maintain() override;
  uint64_t count() const override { return count_; }
  Result<uint64_t> count_range(Family family, std::string_view low, std::string_view high) const override;
  uint64_t approximate_count(Family family, std::string_view low, std::string_view high) const override;
  uint64_t approximate_bytes(Family family, std::string_view low, std::string_view high) const override;
  uint64_t memory_used() const override { return 0; }
  void seal() override;
  Status flush() override { return host_.flush_all(); }
  Result<bool> get_durable(Family family, std::string_view key, std::string& value) const override {
    return stored_->get_durable(family, key, value);
  }

 private:
  RocksEngine(LayerHost& host, GroupId group, uint64_t hash_seed);

  // Looks in the sealed layers, and among the fetched records.
  Batch::Found find_below_open(Family family, std::string_view key, PinnedValue& value);
  // Notes a record that was found below the open layer. It is copied there when no view into that layer is in use.
  void note_read(const Lookup& lookup);
  std::unique_ptr<Snapshot> state(StoredGroup::Use use) const;
  // Adds up a measure of the layers and of RocksDB, as far as no layer hides the range.
  template <typename Measure>
  uint64_t estimate(Family family, std::string_view low, std::string_view high, Measure measure) const;

  Status check_writable() const;
  Status change_key(const Batch::Change& change);
  Status erase_range(const Batch::Change& change);
  void seal_open();
  // Drops the saved layers that are not worth their memory, or all of them.
  void drop_saved(bool all);
  // Forgets the layers, and lets `change` replace what is in RocksDB by so many keys.
  Status replace(uint64_t count, absl::FunctionRef<Status()> change);

  LayerHost& host_;
  LayerBudget& budget_;
  const std::shared_ptr<StoredGroup> stored_;  // shared with the writer's jobs, like the layers
  const std::shared_ptr<UnsavedLayers> unsaved_ = std::make_shared<UnsavedLayers>();
  const uint64_t hash_seed_;
  std::shared_ptr<Layer> open_;
  std::deque<std::shared_ptr<Layer>> sealed_;  // the newest first; saved ones only speed up reads
  Fetcher fetcher_;
  uint64_t count_ = 0;
  bool is_whole_ = true;                           // the last change was the end of a write()
  Status failure_;                                 // of a write that has taken effect in part
  std::optional<LayerHost::Time> erased_much_at_;  // in the open layer
  Batch read_;                                     // see note_read()
  uint64_t reads_ = 0;
  uint64_t part_hits_ = 0;        // in the layers
  std::vector<Lookup*> missing_;  // of multi_get()
};

}  // namespace flux::engine
