// Sends the messages that are published on one loop of a node to the subscribers of all nodes, and learns when these
// have them. A publisher gets its reply only then, so its next message cannot pass this one at any node.
//
// Belongs to that loop.
#pragma once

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
  // These call `done` when the messages so far cannot be passed any more: those without a commit, and those with one. A
  // node that is late is not waited for.
  void await_arrival(env::Task done) { arrivals_.await(std::move(done)); }
  void await_delivery(env::Task done) { deliveries_.await(std::move(done)); }
  uint64_t open_program() { return server_.commit_order.open_program(); }
  // Ends an open program, once the messages so far have arrived.
  void end_program(uint64_t program);

 private:
  Confirmations::Ask asking(DoorRequest kind);

  SessionContext& context_;
  OneServer& server_;
  OtherDoors doors_;  // a call follows the messages of this loop
  Confirmations arrivals_;
  Confirmations deliveries_;
};

}  // namespace flux::server::resp
