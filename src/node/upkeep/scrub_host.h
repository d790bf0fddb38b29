// The interface of a worker for the checks and repairs of its replicas.
#pragma once

#include <functional>

#include "node/options.h"
#include "node/replica/replica.h"
#include "node/storage/persister.h"
#include "node/storage/snapshot_store.h"

namespace flux::node::scrub {

// The parts of the node that checks and repairs use. They outlive the worker.
struct NodeParts {
  NodeId self;
  const NodeOptions& options;
  World& world;
  wal::Wal& wal;
  Persister& persister;
  const Admission& admission;
  SnapshotStore& snapshots;
};

// See node/worker.h for the functions without a comment.
class Host {
 public:
  using SnapshotDone = absl::AnyInvocable<void(Result<SavedSnapshot>)>;
  using SnapshotSent = std::function<void(Index, const Status&)>;

  virtual ~Host() = default;
  virtual env::Loop& loop() = 0;
  virtual Replica* find(GroupId id) = 0;
  virtual bool is_saving(GroupId id) const = 0;
  // Keeps the replica from being removed, until end_saving(). REQUIRES: !is_saving().
  virtual void begin_saving(GroupId id) = 0;
  virtual void end_saving(GroupId id, const Status& status) = 0;
  virtual void take_snapshot(Replica& replica, SnapshotDone done, LogLength log) = 0;
  virtual void snapshot_saved(Replica& replica, EntryId last, LogLength log) = 0;
  virtual void send_snapshot(Replica& replica, const raft::SnapshotRequest& request, const SnapshotSent& done) = 0;
  // Call this after Replica::restart().
  virtual void restarted(Replica& replica) = 0;
};

}  // namespace flux::node::scrub
