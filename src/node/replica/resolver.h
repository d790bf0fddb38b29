// Ends the transactions that a group's state shows, while its replica leads (docs/design/0033-transactions.md). It
// sends the Finishes of each decision, and asks the coordinators of old locks whether their batches are aborted.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <vector>

#include "base/lifetime.h"
#include "env/scoped_timer.h"
#include "kv/txn_step.h"
#include "node/replica/replica_context.h"

namespace flux::node {

class Resolver {
 public:
  Resolver(TxnHost& host, ReplicaContext& replica) : host_(host), replica_(replica) {}

  // Call it in each round in which the replica leads, and has locks or decisions.
  void watch();
  // Asks the coordinator of a lock, and removes the lock if its batch is aborted. See kv::Push.
  void push(const kv::BatchId& id, bool wounds);
  // Returns the decisions that are finished everywhere. The caller logs them as forgotten.
  std::vector<kv::BatchId> take_finished();
  // Call it when the replica's role has changed.
  void stop();

 private:
  struct Finishing {
    std::set<GroupId> done;
    size_t under_way = 0;
    bool is_taken = false;  // by take_finished()
    bool is_complete = false;
  };
  void finish(const kv::BatchId& id);
  void abort(const kv::BatchId& id);
  void tick();
  void send(GroupId group, const kv::Step& step, api::WriteDone done);

  TxnHost& host_;
  ReplicaContext& replica_;
  std::map<kv::BatchId, Finishing> finishing_;
  std::set<kv::BatchId> seen_;  // the locks that the last tick() saw
  std::set<kv::BatchId> pushing_;
  env::ScopedTimer timer_{host_.loop()};
  bool is_ticking_ = false;
  Lifetime lifetime_;
};

}  // namespace flux::node
