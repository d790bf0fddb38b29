// Saves the states of a worker's replicas, and shortens their logs behind them.
//
// Owned by the worker's loop.
#pragma once

#include <set>

#include "base/lifetime.h"
#include "node/worker_parts.h"

namespace flux::node {

class Snapshots {
 public:
  using Done = absl::AnyInvocable<void(Result<SavedSnapshot>)>;

  explicit Snapshots(const WorkerParts& parts) : parts_(parts) {}

  // Whether a snapshot, a flush or an installation of the replica is in progress. It must not be removed then.
  bool is_saving(GroupId id) const { return saving_.contains(id); }
  // For other work on the engine or the files in the background. REQUIRES: !is_saving().
  void begin_saving(GroupId id) { saving_.insert(id); }
  // After an error, the log is not shortened for a while.
  void end_saving(GroupId id, const Status& status);
  void end_installing(GroupId id) { saving_.erase(id); }

  // Saves a snapshot of the replica's present state.
  void take(Replica& replica, Done done, LogLength log = LogLength::kUsual);
  // Saves a snapshot of each replica that has changed, from the group `first` on. Ends at the first error.
  void take_all(GroupId first, api::AdminDone done);

  // --- The log
  // Saves the state if that frees a part of the log, and cuts the log.
  void shorten_log(Replica& replica, LogLength log);
  // Call this when the state up to `last` is durable.
  void cut_log(Replica& replica, EntryId last, LogLength log);
  // Call this after each round of the replica.
  void shorten_if_due(Replica& replica) {
    const uint64_t applied = replica.log().bytes_since_snapshot();
    const bool is_long =
        applied >= parts_.options().snapshot_log_bytes && applied >= log_growth(replica.record().snapshot_bytes);
    if (!is_long && replica.log().work_since_snapshot() < parts_.options().snapshot_work) return;
    if (!replica.is_readable()) return;
    if (is_long || replica.log().work_since_snapshot() >= work_max(replica)) shorten_log(replica, LogLength::kUsual);
  }
  // Begins to save the states whose logs would take much longer to replay than they to load. Call it before a stop.
  void spare_replay();
  // Tells the replicas which entries backups and silent followers still need.
  void keep_log(const ClusterState& cluster_state);
  // Tells the log how far it may grow before it asks for snapshots.
  void allow_segments(const ClusterState& cluster_state);
  // Shortens the logs of the replicas that keep the oldest segments from being freed.
  void free_old_segments();
  // If hardly anything was written since the last call, frees the disk of logs and snapshots that outweigh their data.
  void free_disk_if_quiet();

 private:
  // How much the log may grow before a state of this size is saved again, if that is more than usual.
  uint64_t log_growth(uint64_t state_bytes) const;

  // The work after which the replica's state is saved again. REQUIRES: the replica is readable.
  Micros work_max(const Replica& replica) const;

  const WorkerParts parts_;
  std::set<GroupId> saving_;
  bool keeps_log_ = false;       // a replica keeps entries for a backup, or for silent followers
  uint64_t appended_bytes_ = 0;  // to the log, at the last free_disk_if_quiet()
  Lifetime lifetime_;
};

// Estimates the size of a snapshot of the engine.
uint64_t stored_bytes(engine::Engine& engine);

}  // namespace flux::node
