// The store of one group: ordered byte strings in a few families, with atomic batches and snapshots.
//
// An engine is a cache of the log. Only data that get_durable() returns, or that was saved as a snapshot, is durable.
// After a crash, an engine has the state after some write(). The state machine ends each write() with its applied index
// (family kMeta), so that index and data always agree.
//
// Threads: an engine belongs to one thread. A Snapshot may be read and destroyed on another thread, by one thread at a
// time. flush() and get_durable() may be called from any thread.
#pragma once

#include <absl/functional/any_invocable.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/status.h"
#include "base/types.h"
#include "engine/batch.h"
#include "engine/family.h"
#include "engine/memory/memory_meter.h"

namespace flux::engine {

class SnapshotReader;

// A value that is read without a copy. The view is valid until the next write to the engine, and as long as this
// object, which may keep a block of RocksDB. Reuse one object for many reads.
class PinnedValue {
 public:
  // Keeps the bytes in place, for engines that need this.
  class Pin {
   public:
    virtual ~Pin() = default;
  };

  std::string_view view() const { return view_; }
  size_t size() const { return view_.size(); }

  // For engines.
  void point_at(std::string_view view) { view_ = view; }
  std::unique_ptr<Pin>& pin() { return pin_; }

 private:
  std::string_view view_;  // points into the engine, or into the data that pin_ keeps
  std::unique_ptr<Pin> pin_;
};

// One of the reads of multi_get().
struct Lookup {
  Family family = Family::kData;
  std::string_view key;
  PinnedValue value;
  bool found = false;
};

// The error of multi_get().
Status values_too_large(size_t bytes_max);

// kTooLarge if the batch puts a key of more than kKeyBytesMax.
Status check_key_sizes(const Batch& batch);

// Iterates over keys in the order of their bytes: ascending, unless it comes from iterate_backward().
//
// The engine may be written between calls. A key that exists during the whole iteration is returned exactly once, with
// a value that it had meanwhile. A key that is written or erased meanwhile may be returned or not. (RocksDB returns the
// state at creation; the memory engine finds its place again after each write.) For a consistent view, iterate over a
// Snapshot.
class Iterator {
 public:
  virtual ~Iterator() = default;
  // False at the end and after an error; status() tells which.
  virtual bool valid() const = 0;
  // REQUIRES: valid().
  virtual void next() = 0;
  // REQUIRES: valid(). The views are valid until next() or the next write to the engine.
  virtual std::string_view key() const = 0;
  virtual std::string_view value() const = 0;
  virtual Status status() const = 0;
};

// All families at one moment, as far as the writer of a snapshot file needs them.
class SnapshotSource {
 public:
  virtual ~SnapshotSource() = default;
  // Call it once for each family. The iterator must not outlive the source.
  virtual std::unique_ptr<Iterator> all_of(Family family) const = 0;
};

// A view of all families at one moment. While it exists, changes use more memory: the memory engine copies each changed
// leaf, and RocksDB keeps old versions.
class Snapshot : public SnapshotSource {
 public:
  std::unique_ptr<Iterator> all_of(Family family) const final { return iterate(family, "", ""); }
  // Iterates over the keys in [low, high); an empty `high` means no upper bound. The iterator must not outlive the
  // snapshot.
  virtual std::unique_ptr<Iterator> iterate(Family family, std::string_view low, std::string_view high) const = 0;
  virtual std::unique_ptr<Iterator> iterate_backward(Family family, std::string_view low,
                                                     std::string_view high) const = 0;
  virtual Result<bool> get(Family family, std::string_view key, std::string& value) const = 0;
};

class Engine {
 public:
  virtual ~Engine() = default;

  // --- Reading. Errors of all of these: kCorruption, kIo (RocksDB only). ---------------------------------------------
  // Returns false if the key does not exist.
  virtual Result<bool> get(Family family, std::string_view key, PinnedValue& value) = 0;
  // Fills in all lookups. Faster than single reads, because their cache misses or disk reads overlap. kTooLarge if the
  // values have more than `bytes_max` bytes together.
  virtual Status multi_get(std::span<Lookup> lookups, size_t bytes_max) = 0;
  // A hint that these keys will be read soon, so that their cache misses overlap.
  virtual void prefetch(Family, std::span<const std::string_view> /*keys*/) {}
  // Whether a read may have to wait for a disk. Only then is fetch() of use.
  virtual bool reads_disk() const { return false; }
  // About as many bytes come from the disk for one key of kData, whatever the caller wants of its value. It is
  // the average size of the values that were used last. Cheap.
  virtual size_t disk_bytes_per_key() const { return 0; }
  // Whether reads of the family have lately waited for the disk, on average. Cheap; any thread may call it.
  virtual bool waits_for_disk(Family) const { return false; }
  // Looks a key of kData up without the disk. kNothing: that does not tell.
  virtual Batch::Found find_in_memory(std::string_view /*key*/, PinnedValue&) { return Batch::Found::kNothing; }
  // Reads a snapshot only so that the caches get the data.
  using Rehearsal = absl::AnyInvocable<void(const Snapshot&)>;
  // Lets other threads read these keys of kData and run the rehearsals, so that the same reads hardly ever wait for the
  // disk in the next moments. Returns true if there is nothing to do. Otherwise one of those threads calls `done`,
  // unless the engine is destroyed before. The caller bounds the work under way.
  virtual bool fetch(std::span<const std::string_view> /*keys*/, std::vector<Rehearsal> /*rehearsals*/,
                     absl::AnyInvocable<void()> /*done*/) {
    return true;
  }
  // Iterates over the keys in [low, high); an empty `high` means no upper bound. The iterator must not outlive the
  // engine.
  virtual std::unique_ptr<Iterator> iterate(Family family, std::string_view low, std::string_view high) = 0;
  // The same keys, from the last to the first.
  virtual std::unique_ptr<Iterator> iterate_backward(Family family, std::string_view low, std::string_view high) = 0;
  // The last key in [low, high), if there is one.
  Result<std::optional<std::string>> last_key(Family family, std::string_view low, std::string_view high);
  // Costs the same for a store of any size.
  virtual std::unique_ptr<Snapshot> snapshot() = 0;
  // The same for a request of a client: its reads fill the caches, and count for waits_for_disk().
  virtual std::unique_ptr<Snapshot> snapshot_to_read() { return snapshot(); }
  // The same for one pass, which costs the memory engine far less memory. `kept` counts the old values of changed keys
  // that the pass has yet to reach.
  virtual std::unique_ptr<SnapshotSource> snapshot_to_save(const std::shared_ptr<MemoryMeter>& /*kept*/) {
    return snapshot();
  }

  // --- Writing -------------------------------------------------------------------------------------------------------
  // Applies the whole batch or nothing of it. After kCorruption or kIo, the engine takes only clear() and load().
  virtual Status write(Batch&& batch) = 0;
  // The same for changes that must survive a crash only together with the next write().
  virtual Status write_part(Batch&& batch) { return write(std::move(batch)); }
  // Like write_part() for one key, without a batch. Returns false if the change needs a batch.
  virtual bool put_now(Family family, std::string_view key, std::string_view value, Existed existed) = 0;
  // Like put_now() for a value that is `front` followed by `rest`, where `rest` is the end of the view that get() has
  // returned for the key. Returns false, and changes nothing, unless the engine can do that without a copy of `rest`.
  virtual bool replace_front(Family, std::string_view /*key*/, std::string_view /*front*/, std::string_view /*rest*/) {
    return false;
  }
  // True while changes come faster than the disk takes them. Writers must pause then, or memory grows without a bound.
  virtual bool is_behind() const { return false; }
  // Does what is due without a write: keeps records that were read, seals a layer, gives memory back. Call it after
  // reads, and some times a second. Cheap. Like a write, it ends the life of all views.
  virtual void maintain() {}
  // Lets a write that erases much at once pass the memory to `dispose`, which may destroy it on any thread.
  using Dispose = std::function<void(std::shared_ptr<void> garbage)>;
  virtual void set_dispose(Dispose /*dispose*/) {}
  // Erases all data of the engine.
  virtual Status clear() = 0;
  // Replaces all data by the contents of the snapshot, which need not be verified. If it is damaged, the engine keeps
  // its old data. After a crash or another error in the middle, the RocksDB engine may be empty, but never has a mix of
  // both.
  virtual Status load(SnapshotReader& reader) = 0;

  // --- Sizes ---------------------------------------------------------------------------------------------------------
  // The exact number of keys in kData, in O(1).
  virtual uint64_t count() const = 0;
  // The exact number of keys in a range. The memory engine reads one number for each leaf, RocksDB all keys.
  virtual Result<uint64_t> count_range(Family family, std::string_view low, std::string_view high) const = 0;
  // Memory: exact; the cost grows with the number of leaves. RocksDB: estimated from file sizes, and may be far off for
  // small ranges.
  virtual uint64_t approximate_count(Family family, std::string_view low, std::string_view high) const = 0;
  // Bytes of keys and values, approximately.
  virtual uint64_t approximate_bytes(Family family, std::string_view low, std::string_view high) const = 0;
  // The memory that this group uses. RocksDB: 0, because its caches are shared; see RocksStore::memory_used().
  virtual uint64_t memory_used() const = 0;
  // The memory that the present records need, in O(1). Unlike memory_used() it leaves out what only snapshots keep, and
  // falls at once when a record is erased. It is the same for the same records. RocksDB: 0.
  virtual uint64_t data_bytes() const { return 0; }
  // A hash that is the same for the same contents in every engine. Reads all data.
  Result<uint64_t> state_hash();

  // --- Durability ----------------------------------------------------------------------------------------------------
  // Lets the next flush() cover all up to the last write(), unless the disk is known to be full. Does not wait. Like a
  // write, it ends the life of all views.
  virtual void seal() {}
  // Makes what was sealed, loaded or cleared durable, if the engine can. Memory: does nothing. RocksDB: flushes the
  // whole store; concurrent calls share one flush.
  virtual Status flush() = 0;
  // Reads a value from files, as it would be found after a power cut. The log may be compacted only up to the applied
  // index that is durable here, or that a saved snapshot covers. Memory: always false.
  virtual Result<bool> get_durable(Family family, std::string_view key, std::string& value) const = 0;
};

// A hash of all records in all families that does not depend on their order.
Result<uint64_t> state_hash(const Snapshot& snapshot);
// The same hash for one range, to compare shards between groups.
Result<uint64_t> content_hash(const Snapshot& snapshot, Family family, std::string_view low, std::string_view high);

}  // namespace flux::engine
