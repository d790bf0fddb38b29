// Sends the messages that are published on one loop of a node to the subscribers of all nodes, and learns when these
// have them. A publisher gets its reply only then, so its next message cannot pass this one at any node.
//
// Belongs to that loop.
#pragma once

#include <deque>

#include "base/portion.h"
#include "server/resp/nodes/one_server.h"

namespace flux::server::resp {

struct SessionContext;

class Deliveries {
 public:
  // The first two must outlive the object.
  Deliveries(SessionContext& context, OneServer& server, const NodeLinks& links);

  struct Sent {
    size_t receivers = 0;
    bool is_under_way = false;  // to some subscriber
  };
  // With `commit`, the message takes its place in the CommitOrder. `counts_all`: also the subscribers of other nodes.
  Sent publish(Message message, Version commit, bool counts_all);
  // A message must wait while many bytes are on their way to other nodes, or a link would drop it.
  // `task` publishes, or must follow earlier messages. It runs now if there is room, and in the order of these calls.
  template <typename Task>
  void with_room(Task task) {
    has_room() ? task() : await_room(std::move(task));
  }
  // These call `done` when the messages so far cannot be passed any more: those without a commit, and those with one. A
  // node that is late is not waited for.
  void await_arrival(env::Task done) { arrivals_.await(std::move(done)); }
  void await_delivery(env::Task done) { deliveries_.await(std::move(done)); }
  uint64_t open_program() { return server_.commit_order.open_program(); }
  // Ends an open program, once the messages so far have arrived.
  void end_program(uint64_t program);

 private:
  Confirmations::Ask asking(DoorRequest kind);
  bool has_room() const { return awaiting_room_.empty() && is_below_limit(); }
  void await_room(env::Task task);
  bool is_below_limit() const { return sent_bytes_ - arrived_bytes_ < waiting_budget(16_MiB); }
  void count_arrivals();

  SessionContext& context_;
  OneServer& server_;
  OtherDoors doors_;  // a call follows the messages of this loop
  Confirmations arrivals_;
  Confirmations deliveries_;
  uint64_t sent_bytes_ = 0;  // of all messages to other nodes
  uint64_t arrived_bytes_ = 0;
  bool is_counting_ = false;  // count_arrivals() waits
  std::deque<env::Task> awaiting_room_;
};

}  // namespace flux::server::resp
