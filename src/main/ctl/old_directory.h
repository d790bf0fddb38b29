// Reads the log and the stored state of a data directory without changing a file.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "base/log_entry.h"
#include "engine/rocksdb/rocks_store.h"
#include "env/fs.h"
#include "raft/membership.h"

namespace flux::main::ctl {

// Whether the timeline that kept a log up to `fork` lacks this entry of an old log.
constexpr bool is_after_fork(EntryId entry, EntryId fork) { return entry.index > fork.index || entry.term > fork.term; }

struct OldLog {
  EntryId base;  // the log was cut up to here
  // The entries after the fork, and all memberships. Includes entries before `base` whose segment still exists.
  std::map<flux::Index, Entry> entries;
};

struct OldLogs {
  std::map<GroupId, OldLog> groups;  // a group without a fork has no entries
  std::vector<std::string> damage;   // for people
};

Result<OldLogs> read_old_logs(env::Fs& fs, const std::string& data_dir, const std::map<GroupId, EntryId>& forks);

// The newest state of a group that is on disk: a snapshot file, or the group's part of RocksDB.
class OldState {
 public:
  using Visit = std::function<Status(std::string_view encoded_key, std::string_view record)>;

  // `fs` must outlive the result. If there is no state, it is that before the first entry.
  static Result<OldState> open(env::Fs& fs, const std::string& data_dir, GroupId group);

  // The newest entry that the state includes, and the membership there.
  const raft::SnapshotMeta& meta() const { return meta_; }
  Status for_each_key(const Visit& visit) const;

 private:
  explicit OldState(env::Fs& fs) : fs_(&fs) {}
  Status open_rocksdb(const std::string& dir, GroupId group);
  Status find_newer_snapshot(const std::string& dir);

  env::Fs* fs_;
  raft::SnapshotMeta meta_;
  std::string snapshot_path_;  // empty: the state is in engine_, if that is set
  std::unique_ptr<engine::RocksStore> store_;
  std::unique_ptr<engine::Engine> engine_;
};

}  // namespace flux::main::ctl
