// Reads the controller's documents of cluster version 0. They have the format number of version 1, but a node record
// has four addresses in a row instead of a map (docs/formats/ctrl.md).
#pragma once

#include <optional>
#include <string_view>

#include "ctrl/command.h"
#include "ctrl/state.h"

namespace flux::ctrl {

// These fail as decode_command() and decode_state() do.
Result<Command> decode_version_0_command(std::string_view bytes);
Result<State> decode_version_0_state(std::string_view bytes);

// Returns kVersion0 or kVersion1 for a command with a node record that has the layout of that version. None for all
// other bytes.
std::optional<ClusterVersion> layout_of_command(std::string_view bytes);

}  // namespace flux::ctrl
