// Converts operations of a history to commands of the store, and results of commands to results of a history.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "api/command.h"
#include "history/operation.h"

namespace flux::history {

// The command points into `key` and `argument`. REQUIRES: `kind` is one of kSet to kAppend,
// and the argument of a kAdd is a number.
api::Command command_of(Kind kind, std::string_view key, std::string_view argument);
// REQUIRES: the command did not fail.
std::optional<std::string> result_of(Kind kind, const api::CommandResult& result);

}  // namespace flux::history
