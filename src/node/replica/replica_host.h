// The worker, as its replicas see it.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "env/fiber.h"
#include "node/replica/link_files.h"
#include "node/replica/observer.h"
#include "node/replica/rhythm.h"
#include "node/replica/search_threads.h"
#include "node/replica/txn_host.h"
#include "raft/core.h"

namespace flux::node {

class Replica;

// The answer to a request that another node carried out for us.
using PeerReply = absl::AnyInvocable<void(Result<std::string_view>)>;

// A write that goes to the leader of a group.
struct WriteForward {
  NodeId leader;
  GroupId group;
  Term term;  // in which the node leads; it refuses the write in any other
  std::string_view request;
  api::Origin origin;
  uint64_t lane = 0;
  api::SharedText script_head = {};  // see WriteWaiter
};

// The replicas of a worker share these means for long work.
struct LongWork {
  env::Executor& side_thread;  // for long reads, and for freeing much memory
  env::Executor& background;   // for files
  SearchThreads& search_threads;
  const LinkFiles& links;
  std::unique_ptr<env::Fiber> spare_fiber = {};  // that no replica uses; may be null
};

// The interface of the worker for its replicas.
class ReplicaHost : public TxnHost {
 public:
  virtual Rhythm& write_rhythm() = 0;
  virtual Rhythm& read_rhythm() = 0;
  // Includes the replica in the round at the end of this turn.
  virtual void wake(Replica& replica) = 0;
  // Call this when a request begins to wait in the replica. The host then calls expire_requests() at intervals, until
  // no request waits.
  virtual void holds_requests(Replica& replica) = 0;
  virtual void send(GroupId group, const raft::Message& message) = 0;
  virtual void forward_write(const WriteForward& write, PeerReply reply) = 0;
  virtual void send_snapshot(Replica& replica, const raft::SnapshotRequest& request) = 0;
  // Called after a change of the role, the membership, the table of shards or the controller's state.
  virtual void state_changed(Replica& replica) = 0;
  // Called when the engine has exactly the state after an entry with a kv::Check.
  virtual void checked(Replica& replica) = 0;
  // Called when a replica has written so much that the process may have reached its memory limit.
  virtual void wrote_much() = 0;
  virtual LongWork& long_work() = 0;
  // Returns a request to the router, because the group does not serve its keys, or not on this node.
  virtual void reroute(WaitingWrite write) = 0;
  virtual void reroute(WaitingRead read) = 0;
  // Returns a read of named keys to the router, which sends it to the leader as a program that waits for locks.
  virtual void read_as_program(WaitingRead read) = 0;
  // Why other nodes refuse this one; empty if none does.
  virtual std::string refusal() const = 0;
  // Called when an error has stopped the replica. The rest of the node continues.
  virtual void halted(Replica& replica, const Status& why) = 0;
  // May be null.
  virtual Observer* observer() = 0;
};

}  // namespace flux::node
