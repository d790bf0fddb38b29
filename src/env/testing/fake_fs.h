// A file system in memory that simulates disk faults: a page cache over durable sectors, names that are lost unless
// their directory was synced, writes and syncs that fail, a full disk, corruption.
//
// Deterministic: all random choices come from fixed seeds, from a CrashPolicy or from the test. Thread-safe.
//
// The model: write_at() changes the page cache and marks the touched sectors (512 bytes each) as dirty. sync() copies
// the dirty sectors and the size to the disk. A crash decides for each dirty sector separately what the disk holds, and
// for each change of a name, in order, whether it survives. A failed sync writes only some of the dirty sectors, but
// marks all of them clean: the cache still shows data that the disk does not hold, and the next sync succeeds.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/rng.h"
#include "env/fs.h"

namespace flux::env::testing {

// The probabilities of what a power cut does to data that was not synced.
struct CrashPolicy {
  uint64_t seed = 0;
  // For each dirty sector. With the remaining probability it keeps its old contents.
  double sector_kept = 0;
  double sector_zeroed = 0;
  double sector_garbage = 0;
  // For each file that was created, removed or renamed.
  double name_kept = 0;
  // For the size of each file that grew or was truncated.
  double size_kept = 0;

  // All unsynced data is lost.
  static CrashPolicy drop_all() { return {}; }
  // All unsynced data survives.
  static CrashPolicy keep_all() { return {.sector_kept = 1, .name_kept = 1, .size_kept = 1}; }
  // Draws the probabilities from the seed.
  static CrashPolicy random(uint64_t seed);
};

enum class FsOp : uint8_t { kOpen, kCreate, kRead, kWrite, kSync, kTruncate, kRemove, kRename, kSyncDir, kList };

struct FsCounts {
  uint64_t writes = 0;
  uint64_t syncs = 0;
  uint64_t dir_syncs = 0;
  uint64_t bytes_written = 0;
};

class FakeFs final : public Fs {
 public:
  static constexpr uint64_t kSectorBytes = 512;

  FakeFs();
  ~FakeFs() override;

  Result<std::unique_ptr<File>> open(const std::string& path, OpenMode mode) override;
  Status remove(const std::string& path) override;
  Status rename(const std::string& from, const std::string& to) override;
  Status create_dirs(const std::string& path) override;
  Status sync_dir(const std::string& path) override;
  Result<std::vector<std::string>> list(const std::string& path) override;
  Result<bool> exists(const std::string& path) override;
  Result<uint64_t> free_bytes(const std::string& path) override;
  Result<std::unique_ptr<DirLock>> lock_dir(const std::string& path) override;

  // --- Crashes. Afterwards, all calls on files that were open return kIo. --------------------------------------------
  // A power cut. Durable data and what `policy` keeps are there afterwards.
  void crash(const CrashPolicy& policy);
  // The process dies. The page cache survives.
  void kill();
  // Simulates a power cut that the program has not noticed yet: the n-th changing operation from now on (1: the next
  // one) and all operations after it fail. The failing write may be written in part. Ended by crash() or kill().
  void stop_after(uint64_t operations);
  bool stopped() const;
  // Empties the disk and ends all faults.
  void format();
  // Changing operations so far: writes, syncs, truncations and changes of names.
  uint64_t operations() const;

  // --- Injected errors -----------------------------------------------------------------------------------------------
  // Called before each operation. If it returns an error, the operation fails with that error. A failed write may be
  // written in part; the file comment says what a failed sync does.
  using Fault = std::function<Status(FsOp op, const std::string& path)>;
  void set_fault(Fault fault);
  // Fails the n-th `op` from now on (1: the next one) on a path that contains `path_part`, once.
  void fail_once(FsOp op, uint64_t nth, ErrorCode code, std::string path_part = "");
  // Limits the bytes that can still be allocated. A write that needs more is made in part and fails with kNoSpace.
  // nullopt: no limit.
  void set_free_bytes(std::optional<uint64_t> bytes);
  // Limits the sum of the sizes of all files, with the same effect.
  void set_capacity(std::optional<uint64_t> bytes);
  // From now on free_bytes() returns this, as if another program took the space right afterwards.
  void report_free_bytes(uint64_t bytes);

  // --- Corruption: changes both cache and disk -----------------------------------------------------------------------
  void flip_bit(const std::string& path, uint64_t bit);
  void overwrite(const std::string& path, uint64_t offset, std::string_view bytes);
  void cut(const std::string& path, uint64_t size);
  // A sector that a sync has overwritten. Writing `before` back simulates a disk that lost the write although it
  // reported a successful sync.
  struct Replaced {
    std::string path;
    uint64_t offset = 0;
    std::string before;  // shorter if the file was shorter
    std::string after;
  };
  // Records overwritten sectors from now on, and keeps the newest `sectors` of them.
  void keep_replaced(size_t sectors);
  // The recorded sectors whose new contents are still on the disk, oldest first, with the current names of their files.
  std::vector<Replaced> replaced() const;
  // The paths of all files, sorted.
  std::vector<std::string> files() const;
  // The bytes of a file, as programs read them and as the disk holds them.
  std::string contents(const std::string& path) const;
  std::string durable_contents(const std::string& path) const;
  FsCounts counts() const;
  // A copy of cache and disk, without open files and faults.
  std::unique_ptr<FakeFs> clone() const;

 private:
  friend class FakeFile;
  friend class FakeDirLock;
  struct Inode;
  using InodePtr = std::shared_ptr<Inode>;  // shared by names and open files, as on any Unix
  using Names = std::map<std::string, InodePtr>;
  // An unsynced change of a directory: the name `removed` disappears, `added` appears. Either may be empty.
  struct NameChange {
    std::string dir;
    std::string removed;
    std::string added;
    InodePtr inode;
  };

  struct OldSector {
    std::weak_ptr<Inode> inode;
    uint64_t sector = 0;
    std::string before;
    std::string after;
  };

  // REQUIRES for all: mutex_ is held.
  Status begin(FsOp op, const std::string& path);
  void changed_name(NameChange change);
  Status write(Inode& inode, const std::string& path, uint64_t offset, std::string_view data);
  Status sync(const InodePtr& inode, const std::string& path);
  uint64_t room() const;
  void dead_sync(Inode& inode);
  static void crash_inode(Inode& inode, const CrashPolicy& policy, Rng& rng);
  void forget_processes();
  Inode& inode_at(const std::string& path) const;

  mutable std::mutex mutex_;  // guards everything
  Names names_;               // as programs see them
  Names durable_names_;
  std::set<std::string> dirs_;
  std::set<std::string> locks_;
  std::vector<NameChange> name_changes_;  // not yet synced, in order
  uint64_t incarnation_ = 1;              // counts processes; files opened by an earlier one fail
  std::optional<uint64_t> operations_left_;
  bool stopped_ = false;
  uint64_t operations_ = 0;
  Fault fault_;
  std::optional<uint64_t> free_bytes_;
  std::optional<uint64_t> capacity_;
  std::optional<uint64_t> reported_free_bytes_;
  FsCounts counts_;
  size_t replaced_kept_ = 0;
  std::deque<OldSector> replaced_;
  Rng rng_;  // decides how much of a failed operation reaches the disk
};

}  // namespace flux::env::testing
