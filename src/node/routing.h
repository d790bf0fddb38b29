// The interface through which a worker sends requests to groups on other workers and nodes. Router implements it.
#pragma once

#include "node/control/reconciler_host.h"
#include "node/replica/requests.h"

namespace flux::node {

// Belongs to one worker. Call it on the worker's loop; callbacks run there, too.
class Routing {
 public:
  virtual ~Routing() = default;
  // Sends a request to a replica of the group, on this node or another.
  virtual void send(GroupId group, WaitingWrite write) = 0;
  virtual void send(GroupId group, WaitingRead read) = 0;
  // Sends a request again, after a pause, to the group that then owns its keys. For requests that a replica could not
  // carry out.
  virtual void reroute(WaitingWrite write) = 0;
  virtual void reroute(WaitingRead read) = 0;
  // See ReplicaHost.
  virtual void read_as_program(WaitingRead read) = 0;
  virtual env::Loop& loop() = 0;  // thread-safe
  // Sends all waiting requests again. Call it after a change of the cluster state, or of the shards of a group on this
  // worker.
  virtual void retry_waiting() = 0;
  // See ReconcilerHost.
  virtual void pull_shard(GroupId source, const kv::ExportRequest& request, ReconcilerHost::Pulled done) = 0;
  virtual void release_shard(GroupId source, ShardId shard, ConfigNum num, api::AdminDone done) = 0;
};

}  // namespace flux::node
