// Applies commands to the controller's state. The result depends on the state and the command alone: replicas that
// apply the same log get the same state, byte for byte.
#pragma once

#include <string>

#include "ctrl/command.h"
#include "ctrl/state.h"

namespace flux::ctrl {

struct Outcome {
  // If not OK, the command was refused and the state is unchanged. Definite.
  Status status;
  ConfigNum config;  // the newest configuration after the command
  PlanId plan;       // the plan that the command began; 0: none
  NodeId node;       // AddNode: the id of the new node
  GroupId group;     // Join: the last of the new groups
  std::string note;  // for the operator, such as what a cancel could not undo
};

std::string encode_outcome(const Outcome& outcome);
Result<Outcome> decode_outcome(std::string_view bytes);

// A command makes at most one new configuration.
Outcome apply(State& state, const Command& command);
// The same by the rules of version 0, for the commands in its logs.
Outcome apply_version_0(State& state, const Command& command);

}  // namespace flux::ctrl
