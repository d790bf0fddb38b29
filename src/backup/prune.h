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
};

// Keeps every time of the last `keep` before `now`, the newest cut, and the last cut of a timeline with
// keys while all newer timelines end without any. Reads the bases that replace deleted ones; kCorruption if no good
// cut would stay.
Result<PrunePlan> plan_prune(const Repository& repository, WallMillis now, Micros keep);
// Also deletes the pieces of bases that were given up. Needs no free space. Returns the number of deleted objects.
Result<uint64_t> prune(const Repository& repository, const PrunePlan& plan);

}  // namespace flux::backup
