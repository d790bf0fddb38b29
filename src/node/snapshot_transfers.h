// Sends the snapshots of a worker's replicas to peers that need them, and installs those of peers.
//
// Owned by the worker's loop.
#pragma once

#include <functional>
#include <utility>

#include "base/lifetime.h"
#include "node/snapshots.h"

namespace flux::node {

class SnapshotTransfers {
 public:
  struct Events {
    // A peer has received so much of a snapshot.
    std::function<void(GroupId, NodeId to, uint64_t bytes, uint64_t bytes_total)> progressed;
    // A follower did not get the snapshot that its leader has asked for.
    std::function<void(GroupId, NodeId to, const Status& why)> failed;
    // A verified snapshot has come that no leader has sent. Returns whether a repair takes it.
    std::function<Status(Replica&, const raft::SnapshotMeta&)> received_for_repair;
  };

  // The references must outlive the object.
  SnapshotTransfers(const WorkerParts& parts, Snapshots& snapshots, const raft::Distances& distances, Events events)
      : parts_(parts), snapshots_(snapshots), distances_(distances), events_(std::move(events)) {}

  // Sends the newest snapshot, or a new one if that is too old. `done` gets its index, unless the worker ends first.
  using Sent = std::function<void(Index, const Status&)>;
  void send(Replica& replica, const raft::SnapshotRequest& request, const Sent& done);
  // The same, for the replica's core, which gets the result.
  void send_for_core(Replica& replica, const raft::SnapshotRequest& request);

  // Call this once all bytes of a peer's snapshot are here. Verifies the file and offers it to the replica. `done` gets
  // an error if the file is damaged or the replica is gone.
  using Verdict = absl::AnyInvocable<void(const Status&)>;
  void on_complete(GroupId id, EntryId last, Verdict done);
  // REQUIRES: the replica has an install().
  void install(Replica& replica);

 private:
  class Sending;
  // Returns a snapshot at or after `index_min`.
  void find_snapshot(Replica& replica, Index index_min, Snapshots::Done done);

  const WorkerParts parts_;
  Snapshots& snapshots_;
  const raft::Distances& distances_;
  const Events events_;
  Lifetime lifetime_;
};

}  // namespace flux::node
