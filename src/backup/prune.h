// Deletes what only old cuts need. It may run beside an agent, and may be killed at any time.
#pragma once

#include <set>

#include "backup/inventory.h"

namespace flux::backup {

struct PrunePlan {
  Start start;                       // all zeros: nothing is old enough
  std::set<std::string> kept_bases;  // their folders; bases that began after `newest` are kept, too
  LinkNumber newest;
  uint64_t old_links = 0;
  uint64_t old_bases = 0;
  std::vector<Span> ended;  // the last span of each timeline in Start::last_cuts
};

// Keeps every time of the last `keep` before `now`, and the last cut of every timeline that is not `dropped`: it may be
// all that is left of another cluster. Reads the bases that replace deleted ones; kCorruption if no good cut would
// stay. kPrecondition: a dropped timeline is unknown, or is not older than `keep`.
Result<PrunePlan> plan_prune(const Repository& repository, WallMillis now, Micros keep,
                             const std::set<api::TimelineId>& dropped = {});
// Also deletes the pieces of bases that were given up. Needs no free space. Returns the number of deleted objects.
Result<uint64_t> prune(const Repository& repository, const PrunePlan& plan);

}  // namespace flux::backup
