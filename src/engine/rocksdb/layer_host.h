// All that a RocksEngine needs below its layers. RocksStore provides it with RocksDB and threads, and the simulator
// with files and events of its own.
#pragma once

#include <absl/functional/any_invocable.h>

#include <atomic>
#include <chrono>
#include <memory>

#include "engine/engine.h"
#include "engine/rocksdb/layer.h"

namespace flux::engine {

// Erasing so much of a range is worth a compaction.
inline constexpr uint64_t kErasedBytesMany = 1_MiB;

// The records of one group: the state below its layers. The functions that Engine has, too, follow its contract. One
// thread at a time may change the group, and any thread may read it.
class StoredGroup {
 public:
  virtual ~StoredGroup() = default;

  virtual GroupId id() const = 0;
  // Returns the number of keys in kData. If the last load() was interrupted, empties the group first.
  virtual Result<uint64_t> open() = 0;

  virtual Result<bool> get(Family family, std::string_view key, PinnedValue& value) const = 0;
  virtual Status multi_get(std::span<Lookup* const> lookups, size_t bytes_max) const = 0;
  virtual bool waits_for_disk(Family family) const = 0;
  // The layers have answered so many lookups, which lowers the average wait.
  virtual void note_hits(Family, uint64_t /*lookups*/) const {}
  // kWalk: for a short iteration. It fills the cache, and starts a compaction if it meets many deleted keys.
  enum class Use : uint8_t { kWalk, kCopy };
  virtual std::unique_ptr<Snapshot> snapshot(Use use) const = 0;
  virtual Result<bool> get_durable(Family family, std::string_view key, std::string& value) const = 0;
  virtual uint64_t approximate_count(Family family, std::string_view low, std::string_view high) const = 0;
  virtual uint64_t approximate_bytes(Family family, std::string_view low, std::string_view high) const = 0;

  // Writes all changes or none. After a power cut, the group has the state after one of these calls. `count` is the
  // number of keys in kData afterwards. Slow. It may be repeated only after kNoSpace.
  virtual Status save(const LayerChanges& changes, uint64_t count) = 0;
  virtual Status clear() = 0;
  // REQUIRES: the snapshot is verified.
  virtual Status load(SnapshotReader& reader) = 0;
};

// Runs the jobs that change stored groups, in the order in which they came. Thread-safe.
class LayerWriter {
 public:
  virtual ~LayerWriter() = default;
  // The callers bound the queue: LayerBudget tells them when to stop. The job is destroyed on the writer's thread.
  virtual void submit(GroupId group, absl::AnyInvocable<Status()> work) = 0;
  // Waits for the jobs that were submitted so far, of one group or of all. Returns early if an attempt fails.
  virtual Status wait(std::optional<GroupId> group) = 0;
  // Whether the last attempt has found no space.
  virtual bool lacks_space() const = 0;
  // The error that has ended the work; OK if there was none. Cheap.
  virtual Status failure() const = 0;
};

// Runs the jobs that read stored groups, in any order. Thread-safe.
class RecordReaders {
 public:
  // So many jobs run at once, while they wait for a disk.
  static constexpr size_t kThreadsMax = 32;

  virtual ~RecordReaders() = default;
  // The callers bound the queue.
  virtual void submit(absl::AnyInvocable<void()> job) = 0;
  // The size of the values that jobs have read and still hold. It outlives them.
  std::atomic<size_t>& held_bytes() { return held_bytes_; }

 private:
  std::atomic<size_t> held_bytes_ = 0;
};

class LayerHost {
 public:
  using Time = std::chrono::steady_clock::time_point;

  virtual ~LayerHost() = default;
  virtual std::shared_ptr<StoredGroup> stored(GroupId group) = 0;
  virtual LayerBudget& budget() = 0;
  virtual LayerWriter& writer() = 0;
  virtual RecordReaders& readers() = 0;
  virtual Time now() const = 0;
  virtual bool is_read_only() const = 0;
  virtual Status flush_all() = 0;
  virtual void engine_closed(GroupId group) = 0;
};

}  // namespace flux::engine
