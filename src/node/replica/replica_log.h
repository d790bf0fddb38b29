// A replica's share of the node's log: opens it, appends the core's updates, tells which of them are durable, and cuts
// it behind snapshots.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <deque>
#include <optional>
#include <span>
#include <vector>

#include "node/replica/replica_context.h"
#include "node/replica/work_marks.h"
#include "wal/wal.h"

namespace flux::node {

// The length of the log decides which entries it keeps for followers after a snapshot.
enum class LogLength : uint8_t {
  kUsual,    // those that they lack, and some more in case they fall behind
  kLong,     // only those that they lack
  kTooLong,  // none: the log needs its space back
};

class ReplicaLog final : public raft::LogReader {
 public:
  // Effects that must wait until the log is durable up to `lsn`.
  struct Unpersisted {
    uint64_t number;  // of the core's update; 0: not from an update
    wal::Lsn lsn;
    MonoTime since;
    Index last;  // the newest entry of the log at that time
    std::vector<raft::Message> messages;
    std::optional<raft::SnapshotMeta> install;
    std::optional<raft::SnapshotMeta> installed;  // this snapshot is loaded, and the log begins after it
  };

  // The references must outlive the log.
  ReplicaLog(ReplicaContext& replica, wal::Wal& wal) : replica_(replica), host_(replica.host()), wal_(wal) {}

  size_t entry_bytes_max() const { return wal_.entry_bytes_max(); }

  // Returns what the core needs to go on from the state `base`. Halts the replica if the log is damaged. See
  // Replica::start() for the arguments.
  Result<raft::Restore> open(const raft::SnapshotMeta& base, bool promised, Term last_term_of_version_0);
  Term last_term_of_version_0() const { return last_term_of_version_0_; }
  Result<std::vector<Entry>> read_entries(Index first, Index last, size_t bytes_max) override;

  // --- Appending
  // Whether the log has room for `bytes`, apart from that part of a segment; see kRoomForDeletions.
  bool has_room(uint64_t bytes, uint64_t divisor) const;
  bool is_in_last_segment() const { return wal_.last_room().has_value(); }
  // Appends the updates, and keeps their effects. Returns whether the log must be written: this replica has appended to
  // it, or waits for records that are not written yet.
  bool persist(std::span<raft::Update> updates);
  // The oldest effects; null if there are none.
  Unpersisted* oldest() { return unpersisted_.empty() ? nullptr : &unpersisted_.front(); }
  const Unpersisted* oldest() const { return unpersisted_.empty() ? nullptr : &unpersisted_.front(); }
  void drop_oldest() { unpersisted_.pop_front(); }
  bool has_newly_durable(wal::Lsn durable) const { return unpersisted_.empty() || unpersisted_.front().lsn <= durable; }
  // Whether the replica has given records to the log that are not durable yet.
  bool has_unsynced_records(wal::Lsn durable) const {
    return !unpersisted_.empty() && unpersisted_.back().lsn > durable;
  }
  // Whether an installation is among the effects that wait.
  bool awaits_install() const;

  // --- Snapshots
  EntryId last_snapshot() const { return last_snapshot_; }
  // Payload bytes applied since the newest snapshot.
  uint64_t bytes_since_snapshot() const { return bytes_since_snapshot_; }
  void note_applied(const Entry& entry) { bytes_since_snapshot_ += entry.data.size() + 64; }
  // The time that applying those entries has taken, and so would take again after a start.
  Micros work_since_snapshot() const { return work_since_snapshot_; }
  void note_work(Micros time) {
    work_since_snapshot_ += time;
    if (work_marks_.add(time)) mark_work();
  }
  // The same for the entries in (after, through], roughly.
  Micros work_between(Index after, Index through) const { return work_marks_.between(after, through); }
  // The log up to here is not needed by any backup, or any follower that answers or is waited for. Of a follower that
  // receives a snapshot, what the log has.
  Index followers_have() const;
  // Call this when a snapshot up to `last` is durable. Removes the log up to there, except for entries that followers
  // may still need. `log` decides which.
  void snapshot_saved(EntryId last, LogLength log);
  // Call this when the snapshot of a peer is loaded, and the log was reset to it.
  void snapshot_installed(const raft::SnapshotMeta& meta);

  void check_invariants() const;

 private:
  void mark_work();

  ReplicaContext& replica_;
  ReplicaHost& host_;
  wal::Wal& wal_;
  Term last_term_of_version_0_;
  std::deque<Unpersisted> unpersisted_;  // Invariant: ascending by lsn
  uint64_t bytes_since_snapshot_ = 0;
  Micros work_since_snapshot_{0};
  WorkMarks work_marks_;
  EntryId last_snapshot_;
};

}  // namespace flux::node
