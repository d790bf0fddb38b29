// Applies entries on a fiber, so that a long one can pause wherever it counts work, and go on in the next turn of the
// loop (docs/design/0022-work.md).
//
// While an entry is paused, the state machine has a part of its effects. Nothing may write to the engine, take a
// snapshot of it, or answer a request from it.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <memory>
#include <optional>
#include <vector>

#include "env/fiber.h"
#include "node/replica/replica_context.h"
#include "node/replica/work_clock.h"

namespace flux::node {

class Applier final : private types::WorkMeter::Supervisor {
 public:
  // The context must outlive the applier, which keeps its `has_paused_entry`.
  explicit Applier(ReplicaContext& replica) : replica_(replica), clock_(replica.host().loop()) {}
  ~Applier();
  Applier(const Applier&) = delete;
  Applier& operator=(const Applier&) = delete;

  // Call it in each round, before start() or resume().
  void begin_slice() { clock_.restart(); }
  Micros time_of_slice() const { return clock_.elapsed(); }
  // Whether the slice has room for another entry. Short entries end a slice early, so that they hardly ever pause.
  bool has_time() const { return 2 * clock_.elapsed() < replica_.host().replica_options().work_slice; }

  // Both return the result of kv::StateMachine::apply(), or nothing if the entry has paused. `replies` must stay.
  std::optional<Status> start(const Entry& entry, std::vector<api::WriteReply>* replies, NodeId reader);
  std::optional<Status> resume();
  // Ends a paused entry, of which the engine keeps a part. So the replica must not run afterwards.
  void abandon();

 private:
  std::optional<Status> end_or_pause();
  bool may_go_on(uint64_t steps) override;

  ReplicaContext& replica_;
  WorkClock clock_;
  std::unique_ptr<env::Fiber> fiber_;  // borrowed from the host, until the entry has ended
  struct {
    Entry entry;
    std::vector<api::WriteReply>* replies = nullptr;
    NodeId reader;
    Status result;
  } call_;
  bool is_abandoned_ = false;
};

}  // namespace flux::node
