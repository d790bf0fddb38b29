// The interface of a worker for the reconcilers of its groups. It gives them the cluster state, and access to the
// controller and to the groups from which shards move.
#pragma once

#include <absl/functional/any_invocable.h>

#include "api/admin_service.h"
#include "ctrl/apply.h"
#include "env/loop.h"
#include "kv/shard_command.h"
#include "node/control/cluster_state.h"
#include "node/control/options.h"
#include "node/control/shard_load.h"
#include "raft/distances.h"

namespace flux::node {

// All calls and callbacks are made on the worker's loop.
class ReconcilerHost {
 public:
  virtual ~ReconcilerHost() = default;
  virtual env::Loop& loop() = 0;
  virtual const ControlOptions& control_options() const = 0;
  // The newest cluster state that this worker has.
  virtual const ClusterStatePtr& cluster_state() const = 0;
  virtual const raft::Distances& distances() const = 0;
  // Whether a recovery has begun and not ended. The cluster state may then disagree with the groups.
  virtual bool is_recovering() const = 0;
  // Calls `done` once cluster_state() has every command that the controller committed before this call.
  virtual void catch_up(api::AdminDone done) = 0;

  // Proposes a command to the controller.
  using Submitted = absl::AnyInvocable<void(ctrl::Outcome)>;
  virtual void submit(const ctrl::Command& command, Submitted done) = 0;
  // Asks the leader of a group to transfer its leadership to this node.
  virtual void ask_to_lead(GroupId group, NodeId leader, api::AdminDone done) = 0;
  // Sends a load report to the node that leads the controller. The report is lost if that node is not known.
  virtual void report_load(LoadReport report) = 0;

  // Asks a replica of the source group for the next chunk of a shard. `done` may be called at once.
  using Pulled = absl::AnyInvocable<void(Result<kv::ShardChunk>)>;
  virtual void pull_shard(GroupId source, const kv::ExportRequest& request, Pulled done) = 0;
  // Tells the source group that the destination has everything that was frozen at `num`.
  virtual void release_shard(GroupId source, ShardId shard, ConfigNum num, api::AdminDone done) = 0;
  // Copies of shards pause until this time. count_copied() sets it later, so that the worker keeps to
  // ControlOptions::move_bytes_per_second.
  virtual MonoTime copies_resume_at() const = 0;
  virtual void count_copied(uint64_t bytes) = 0;
};

}  // namespace flux::node
