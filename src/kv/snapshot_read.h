// One read of a group as it is now, which another thread can answer while the group goes on.
//
// Not thread-safe.
#pragma once

#include <memory>
#include <string_view>
#include <vector>

#include "api/read_codec.h"
#include "kv/state_machine.h"

namespace flux::kv {

class SnapshotRead {
 public:
  // Whether a snapshot has all that the request needs.
  static bool can_answer(const api::ReadRequest& request);

  // See StateMachine::read() for the arguments. REQUIRES: can_answer(request), and !base.has_unwritten().
  SnapshotRead(StateMachine& base, const api::ReadRequest& request, WallMillis wall, Rng rng);

  // Fills in outcome(), and releases the snapshot. Call it once.
  void run(types::WorkMeter::Supervisor& supervisor);
  // Its views are valid as long as this object.
  ReadOutcome& outcome() { return outcome_; }

 private:
  const api::OwnedRead request_;
  const WallMillis wall_;
  Rng rng_;
  std::unique_ptr<engine::Snapshot> snapshot_;
  std::unique_ptr<GroupState> state_;
  ReadOutcome outcome_;
};

}  // namespace flux::kv
