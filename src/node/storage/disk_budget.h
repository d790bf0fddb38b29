// Divides a nearly full disk between the log, the data and a reserve, so that deletions can always go on
// (docs/design/0009-late-disks.md).
//
// A deletion needs room in the log, and the log is freed only when the state is saved once more. So the disk counts as
// short as soon as it could no longer hold that copy, long before a write would fail.
//
// Thread-safe.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <mutex>
#include <optional>

#include "env/fs.h"
#include "env/loop.h"
#include "node/storage/options.h"
#include "wal/wal.h"

namespace flux::engine {
class RocksStore;
}  // namespace flux::engine

namespace flux::node {

class Persister;

enum class DiskLevel : uint8_t {
  kRoomy,
  kShort,  // only the reserve is left: writes that add data are refused
  kFull,   // the log has room for votes only: all writes are refused
};

// The parts of the log's last segment that are kept back, as divisors of its size.
inline constexpr uint64_t kRoomForDeletions = 2;
inline constexpr uint64_t kRoomForOtherLeaders = 16;
inline constexpr uint64_t kRoomForVotes = 32;

class DiskBudget {
 public:
  // The sums over the replicas of one worker that have their state in memory.
  struct Load {
    uint64_t state_bytes = 0;    // of each one its data or its newest snapshot, whichever is larger
    uint64_t largest_bytes = 0;  // the data of the largest one
  };

  // `rocks` is null if the engines are in memory. The executor is the one that maintains the log.
  DiskBudget(env::Fs& fs, env::Executor& executor, const StorageOptions& options, wal::Wal& wal, Persister& persister,
             engine::RocksStore* rocks)
      : fs_(fs), executor_(executor), options_(options), wal_(wal), persister_(persister), rocks_(rocks) {}

  // Takes the first look, and waits for it: a node that starts on a short disk must not use up its reserve meanwhile.
  void start(uint64_t memory_bytes);
  // Looks at the disk. Call it five times a second, always on the same loop, with the memory that the process uses.
  void survey(env::Loop& loop, uint64_t memory_bytes);
  // Whether the disk may soon be short. Only then do loads matter.
  bool is_watched() const { return is_watched_; }
  // The free space that a snapshot from another node may take.
  uint64_t room_for_snapshot() const;
  void set_load(uint64_t worker, const Load& load);
  // Compares the loads with the last survey, and tells the log how much it may take.
  DiskLevel judge(MonoTime now);

  // Whether layers take so much of the budget that they should be saved early: as tables they may need far less.
  bool wants_layers_saved() const { return wants_layers_saved_; }
  // kNoSpace if a file of this size would fill the disk. RocksDB does not outlive that.
  Status check_fits(uint64_t bytes) const;
  // The same for the file that a flush of RocksDB would write.
  Status check_flush_fits() const;

 private:
  // The size of the files with the state of the replicas, finished or not.
  Result<uint64_t> data_file_bytes() const;
  // Returns whether the files must be measured.
  bool note_free_bytes(uint64_t memory_bytes);
  void measure();

  env::Fs& fs_;
  env::Executor& executor_;
  const StorageOptions& options_;
  wal::Wal& wal_;
  Persister& persister_;
  engine::RocksStore* const rocks_;
  std::atomic<bool> is_watched_ = false;
  std::atomic<bool> is_measuring_ = false;
  std::atomic<bool> wants_layers_saved_ = false;
  std::atomic<uint64_t> free_bytes_ = UINT64_MAX;

  std::mutex mutex_;                // guards the rest
  std::map<uint64_t, Load> loads_;  // by worker
  // The free space and the files of the log and the data, at the last two measurements. Files that come and go during
  // one can make it too low. Empty while the disk is not watched.
  std::optional<std::pair<uint64_t, uint64_t>> capacities_;
  std::optional<MonoTime> last_segment_since_;
  DiskLevel level_ = DiskLevel::kRoomy;
};

}  // namespace flux::node
