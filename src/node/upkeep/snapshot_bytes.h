// Makes the bytes of a snapshot file as they are asked for, without writing it. For one thread at a time; all calls
// are slow.
#pragma once

#include <optional>

#include "engine/snapshot_file.h"
#include "raft/membership.h"

namespace flux::node {

class SnapshotBytes {
 public:
  SnapshotBytes(std::unique_ptr<engine::Snapshot> snapshot, const raft::SnapshotMeta& meta);

  // Returns some megabytes. The work is bounded, so it returns nothing yet if `offset` is far from the last one.
  Result<std::string> read_at(uint64_t offset);
  // Prepares the bytes after those that were read last.
  void read_ahead();
  // Writes the file after all, and releases the snapshot. The file keeps no name. Later reads return any error.
  void move_to_disk(env::Fs& fs, const std::string& dir);
  // Removes what a crash during move_to_disk() has left.
  static void remove_leftovers(env::Fs& fs, const std::string& dir);

 private:
  void rewind();
  void make_more();
  void drop_before(uint64_t offset);

  std::unique_ptr<engine::Snapshot> snapshot_;  // null after move_to_disk()
  std::string meta_;
  Status status_;
  std::unique_ptr<env::File> file_;
  std::string bytes_;
  uint64_t begin_ = 0;  // the offset of bytes_
  bool is_finished_ = false;
  std::unique_ptr<engine::SnapshotWriter> writer_;
  std::optional<engine::SnapshotSave> save_;
};

}  // namespace flux::node
