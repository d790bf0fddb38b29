// Checks every object of a repository that a cut needs.
#pragma once

#include "backup/inventory.h"
#include "backup/workspace.h"

namespace flux::backup {

struct Verified {
  uint64_t links = 0;
  uint64_t cuts = 0;
  uint64_t bases = 0;
  uint64_t replayed = 0;  // bases whose log was applied
  uint64_t compared = 0;  // those of them that have led to the state of the next base
  uint64_t problems = 0;
  std::vector<std::string> first_problems;
};

// With `replay`, also applies the log after each base, and compares the result with the next base. An error means that
// the check could not be made.
Result<Verified> verify(const Repository& repository, const std::optional<WorkspaceOptions>& replay);

}  // namespace flux::backup
