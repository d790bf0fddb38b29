// Replaces the state of a worker's replica by that of another node, in place (docs/design/0024-scrubbing.md).
//
// No step is recorded on disk. The controller calls the replica wrong until the last step is durable, so a node that
// crashes begins again.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string_view>

#include "base/lifetime.h"
#include "node/snapshot_transfers.h"

namespace flux::node::scrub {

struct RepairProgress {
  enum class Stage : uint8_t { kStopping, kStopped, kSavingEvidence, kNeedsState, kLoading, kDone };

  Stage stage = Stage::kStopping;
  Index index_min;                                  // kNeedsState: the log continues a snapshot from this index on
  Index applied;                                    // kNeedsState: by the wrong state. kDone: by the new one
  std::optional<raft::Membership> membership = {};  // of the wrong state, while the engine still has that
};

// The message of a source whose state is older than the wanted one.
inline constexpr std::string_view kSourceLags = "this replica lags";

// Owned by its worker; not thread-safe.
class Repairs {
 public:
  // `restarted` is called after each Replica::restart().
  Repairs(const WorkerParts& parts, Snapshots& snapshots, SnapshotTransfers& transfers,
          std::function<void(Replica&)> restarted)
      : parts_(parts), snapshots_(snapshots), transfers_(transfers), restarted_(std::move(restarted)) {}

  // --- The replica that differs
  // Begins or continues the repair of a replica that differed at `checked`. Call it at intervals until kDone, which is
  // returned once. kPrecondition if the replica has stopped for another reason.
  Result<RepairProgress> advance(Replica& replica, Index checked);
  // Call it if the source lags for long. If the others have no quorum, they may never catch up. So the replica then
  // runs again with its old state, as it would after a crash, and the next advance() begins anew.
  void resume_if_needed(Replica& replica);
  // Takes a verified snapshot that answers a SendState.
  Status on_received(Replica& replica, const raft::SnapshotMeta& meta);

  // --- The replica that is trusted
  // See SendState. If a transfer has failed, the next call returns its error.
  Status send_state(Replica& replica, NodeId to, Index index_min);

  void forget(GroupId group);

 private:
  // Null if the replica was removed.
  RepairProgress* find(GroupId group);
  void stop(Replica& replica, Index checked);
  void save_evidence(Replica& replica, Index checked);
  void on_loaded(GroupId group, const raft::SnapshotMeta& meta, const Result<uint64_t>& bytes);

  const WorkerParts parts_;
  Snapshots& snapshots_;
  SnapshotTransfers& transfers_;
  const std::function<void(Replica&)> restarted_;
  std::map<GroupId, RepairProgress> repairs_;
  std::map<std::pair<GroupId, NodeId>, Status> sending_;  // OK: under way
  Lifetime lifetime_;
};

}  // namespace flux::node::scrub
