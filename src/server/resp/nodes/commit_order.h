// Gives the messages of scripts and transactions to this node's subscribers in the order of their commits, although
// they come from the nodes of different clients (docs/design/0039-one-server.md).
//
// A program is *open* from before it is sent until other nodes have its messages. A message that has arrived is held
// until each node has said that the programs which were open there have ended. Then no earlier commit can be missing.
//
// Belongs to the first loop of its door. Thread-safe where it says so.
#pragma once

#include <atomic>
#include <deque>
#include <map>
#include <mutex>
#include <set>

#include "env/scoped_timer.h"
#include "server/resp/nodes/confirmations.h"
#include "server/resp/nodes/other_doors.h"
#include "server/resp/pubsub/pubsub.h"

namespace flux::server::resp {

// Begins the broadcast of a program's message, before the version of its commit. No other message begins with this
// byte.
inline constexpr std::string_view kCommittedMessage = "\x04";
struct CommittedMessage {
  Version commit;
  Message message;
  static void fields(auto& self, auto& io) { io(self.commit, self.message); }
};

// The broadcast of a node that has answered publishers without waiting for the delivery. Their next messages follow it.
inline constexpr std::string_view kHeldInVain = "\x05";

class CommitOrder {
 public:
  // The references must outlive the object.
  CommitOrder(env::Loop& loop, OtherDoors& doors, PubSub& pubsub);

  // --- As the node of a program. These two are thread-safe. The number is not 0.
  uint64_t open_program();
  void end_program(uint64_t program);
  // Calls `done` when the programs that are open now have ended, or have kept it waiting for too long.
  void await_programs(env::Task done);

  // --- As the node of subscribers. The first three are thread-safe.
  // Messages with the same commit keep their order.
  void hold(CommittedMessage committed);
  // Delivers all messages that are held, without waiting for others.
  void give_up();
  // Delivers a message without a commit. It follows those of an earlier give_up().
  void pass(MessagePtr message);
  // Calls `done` when the messages that are held now have reached the subscribers.
  void await_delivery(env::Task done);

 private:
  // Messages are numbered as they arrive.
  struct Held {
    uint64_t number = 0;
    MessagePtr message;
    uint64_t predecessors_through = 0;  // no message with a higher number must precede it; 0: not known yet
  };
  struct Waiter {
    uint64_t through = 0;  // the number of a program or of a message
    MonoTime until;
    env::Task done;
  };

  void answer_about_programs();
  void ask();
  // All predecessors of the messages up to this number have arrived.
  void release(uint64_t confirmed);

  env::Loop& loop_;
  OtherDoors& doors_;
  PubSub& pubsub_;

  std::mutex mutex_;  // guards the next three
  std::set<uint64_t> open_;
  uint64_t programs_ = 0;  // so far
  bool is_awaited_ = false;
  std::deque<Waiter> program_waiters_;
  env::ScopedTimer patience_{loop_};

  Confirmations questions_;
  bool is_asking_ = false;
  std::multimap<Version, Held> held_;
  size_t held_bytes_ = 0;
  uint64_t arrivals_ = 0;
  std::atomic<size_t> detours_ = 0;  // calls of give_up(), and of pass() behind them, that are on their way to the loop
  std::deque<Waiter> delivery_waiters_;
};

}  // namespace flux::server::resp
