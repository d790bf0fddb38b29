// Asks nodes to confirm something, for many callers at once. One round of questions is under way, and later callers
// share the next one.
//
// Belongs to one loop, and lives as long as that runs.
#pragma once

#include <absl/container/btree_set.h>

#include <functional>
#include <vector>

#include "base/types.h"
#include "env/loop.h"

namespace flux::server::resp {

class Confirmations {
 public:
  // `answered` must run in a later turn, also if the node does not answer.
  using Ask = std::function<void(NodeId node, env::Task answered)>;
  Confirmations(env::Loop& loop, Ask ask) : loop_(loop), ask_(std::move(ask)) {}

  // The node gets a question after this call.
  void add(NodeId node);
  // Calls `done` when all nodes that were added so far have answered; inside the call if they have already.
  void await(env::Task done);

 private:
  void begin_round();
  void on_answer();

  env::Loop& loop_;
  const Ask ask_;
  absl::btree_set<NodeId> next_nodes_;
  std::vector<env::Task> next_waiters_;
  size_t unanswered_ = 0;  // in the present round
  std::vector<env::Task> waiters_;
};

}  // namespace flux::server::resp
