// The interface of a second state machine on a group's log and engine. It gets the api::Control commands, and stores
// its state in the engine, so that the group's snapshots and restarts include it.
#pragma once

#include <string_view>

#include "api/command.h"
#include "base/cluster_version.h"
#include "engine/engine.h"
#include "kv/draft.h"

namespace flux::kv {

// Owned by the group's worker. Its state depends on the log alone, like that of StateMachine.
class SystemStateMachine {
 public:
  virtual ~SystemStateMachine() = default;
  // Whether the state may have changed since its owner looked at it last.
  virtual bool changed() const = 0;
  // Reads the state from the engine. Called at start, and after the engine was loaded from a snapshot.
  virtual Status load(engine::Engine& engine) = 0;
  // The cluster version of the group.
  virtual ClusterVersion version() const = 0;
  // See StateMachine::check_proposal().
  virtual Status check_proposal(const api::Control& command) const = 0;
  // A returned error is the engine's, or means that this replica cannot go on. A refusal of the command is in `result`.
  // `rules`: the version under which the command was logged.
  virtual Status apply(Draft& draft, const api::Control& command, ClusterVersion rules, api::CommandResult& result) = 0;
};

}  // namespace flux::kv
