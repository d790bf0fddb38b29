// An additional replica that applies the log from the first entry, without snapshots, restarts or a clock. The replicas
// of the nodes must have the same state.
#pragma once

#include <map>
#include <memory>
#include <optional>

#include "engine/engine.h"
#include "kv/state_machine.h"
#include "node/control/controller.h"

namespace flux::sim {

class Replay {
 public:
  Replay(GroupId group, const api::StateLimits& limits);

  // Applies the next entry. Called when the first node applies it.
  Status apply(const Entry& entry);
  Index applied() const { return machine_.applied().index; }
  Result<uint64_t> state_hash() { return engine_->state_hash(); }
  // The state hash at a recent index. Only some indexes have one.
  std::optional<uint64_t> hash_at(Index index) const;
  kv::StateMachine& machine() { return machine_; }
  // The state of the controller, which is group 0.
  const ctrl::State& control() const { return control_.state(); }

  // Checks that every deadline of a key is in the expiry index and nothing else is, and that the number of keys is
  // right.
  Status check_deadlines();
  // Checks that a snapshot file restores the same state.
  Status check_snapshot();

 private:
  static bool controls(GroupId group) { return group == kControlGroup; }

  const GroupId group_;
  const api::StateLimits limits_;
  node::ControlMachine control_;
  const std::unique_ptr<engine::Engine> engine_;
  kv::StateMachine machine_;
  std::map<Index, uint64_t> hashes_;
};

}  // namespace flux::sim
