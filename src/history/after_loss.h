// A history in which the store has lost acknowledged writes at one time, as a failover may.
#pragma once

#include "history/operation.h"

namespace flux::history {

// Returns the part that must be linearizable again. A key with acknowledged operations from before `recovered_us`
// begins anew with its first later operation that reads, replaces, adds or appends; without one it is left out.
History after_loss(const History& history, int64_t recovered_us);

}  // namespace flux::history
