// Reads a finished base from its repository.
#pragma once

#include "backup/meter.h"
#include "backup/repository.h"
#include "engine/snapshot_file.h"

namespace flux::backup {

// The reader fetches one piece ahead, and adds each piece to the meter. The repository and the meter must outlive it.
Result<std::unique_ptr<engine::SnapshotReader>> open_base(const Repository& repository, const Base& base, Meter& meter);

}  // namespace flux::backup
