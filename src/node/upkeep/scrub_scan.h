// Hashes a replica's state, then reads its newest snapshot file and its log, all in small slices.
#pragma once

#include <memory>
#include <string>

#include "engine/snapshot_file.h"
#include "node/storage/snapshot_store.h"
#include "wal/wal.h"

namespace flux::node::scrub {

// For one thread at a time. It does not use the replica, which may be removed meanwhile.
class Scan {
 public:
  struct Files {
    env::Fs& fs;
    SnapshotStore& snapshots;
    const wal::Wal& wal;
    GroupId group;
    Index log_first;
    Index log_last;
  };
  struct Report {
    uint64_t hash = 0;  // engine::state_hash(), if `state` is OK
    // The errors of reading each part.
    Status state;
    Status snapshot_file;
    Status log;
    std::string snapshot_path;
  };

  Scan(std::unique_ptr<engine::Snapshot> state, Files files) : state_(std::move(state)), files_(files) {}

  // Works for a few milliseconds. REQUIRES: !is_done().
  void step();
  bool is_done() const { return stage_ == Stage::kDone; }
  const Report& report() const { return report_; }

 private:
  enum class Stage : uint8_t { kState, kSnapshotFile, kLog, kDone };

  // These return true at the end of their stage.
  Result<bool> hash_state();
  Result<bool> read_snapshot_file();
  Result<bool> read_log();
  void spend(size_t record_bytes);

  std::unique_ptr<engine::Snapshot> state_;  // null after its stage
  Files files_;
  Stage stage_ = Stage::kState;
  size_t budget_bytes_ = 0;  // of this slice
  size_t family_ = 0;
  std::string next_key_;
  std::unique_ptr<engine::SnapshotReader> reader_;
  Report report_;
};

}  // namespace flux::node::scrub
