// Waits for a condition that a tool can only poll.
#pragma once

#include <absl/functional/function_ref.h>

#include <optional>
#include <string>

#include "base/status.h"
#include "base/types.h"

namespace flux::tool {

struct Waiting {
  Micros pause;                      // between two looks
  std::optional<Micros> limit = {};  // none: the wait has no deadline
  // After this time, standard error gets each new obstacle, and the same one twice a minute. None: it gets nothing.
  std::optional<Micros> quiet = {};
};

// Why the wait goes on, as a part of a sentence; empty: it has ended. An error ends the wait, too.
using Obstacle = Result<std::string>;

// Calls `look` at once, and again until it finds no obstacle. Returns its error, or kTimeout with the last obstacle.
Status wait_until(const Waiting& waiting, absl::FunctionRef<Obstacle()> look);

}  // namespace flux::tool
