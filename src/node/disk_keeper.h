// Keeps the replicas of one worker within the budget of the disk (node/storage/disk_budget.h), tells other nodes when
// the disk is short, and brings back followers that a full disk has left behind.
//
// Owned by the worker's loop.
#pragma once

#include <map>
#include <utility>

#include "base/lifetime.h"
#include "node/snapshot_transfers.h"

namespace flux::node {

class DiskKeeper {
 public:
  // The keeper of worker 0 also looks at the disk.
  DiskKeeper(const WorkerParts& parts, Snapshots& snapshots, SnapshotTransfers& transfers)
      : parts_(parts), snapshots_(snapshots), transfers_(transfers) {}

  // Decides which writes the disk still allows.
  void judge();
  // Call this five times a second.
  void maintain();

 private:
  // A follower with a short disk, as its leader sees it.
  struct Follower {
    Index match;
    MonoTime stuck_at;  // unless `match` moves before
    Micros pause;       // after the next attempt to help it
  };

  // Changes when a replica may have got a spare snapshot.
  using Saved = std::pair<EntryId, uint64_t>;
  static Saved saved_by(Replica& replica) { return {replica.log().last_snapshot(), replica.record().snapshots_taken}; }

  void announce();
  void free_space();
  void drop_spare_snapshots(Replica& replica);
  void watch_followers();
  void rescue(Replica& replica, const raft::PeerStatus& peer);

  const WorkerParts parts_;
  Snapshots& snapshots_;
  SnapshotTransfers& transfers_;
  std::map<GroupId, Saved> without_spares_;  // as of the last drop_spare_snapshots()
  std::map<std::pair<GroupId, NodeId>, Follower> followers_;
  Lifetime lifetime_;
};

}  // namespace flux::node
