// Chooses among the timelines of a repository. A restore or a recovery continues the timeline before it, so the newer
// one stands for both. Other timelines compete: those of two clusters and, for a restore into a live cluster that
// names no time, the two sides of a recovery that has dropped a group.
#pragma once

#include "backup/restore.h"

namespace flux::backup {

// Returns the timeline that a restore takes; nullopt: that of the newest cut. kPrecondition lists the timelines, if
// several compete for the keys that the options ask for. `own` is the timeline of the target.
Result<std::optional<api::TimelineId>> choose_timeline(const Repository& repository, const Inventory& inventory,
                                                       const RestoreOptions& options, api::TimelineId own);

}  // namespace flux::backup
