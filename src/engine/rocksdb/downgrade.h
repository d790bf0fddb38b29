// Makes a store readable for RocksDB 7.8, which releases up to 0.2.0 have (docs/design/0029-layers.md).
#pragma once

#include <optional>
#include <string>

#include "base/status.h"
#include "base/types.h"

namespace flux::engine {

// Compacts the tables that RocksDB 7.8 would refuse or misorder, and writes a new manifest. The data stays the same,
// also after a crash or an error. Logs its progress. REQUIRES: the store exists, and is not open.
// kTimeout: its compactions would have taken longer than `time_max`.
Status downgrade_store(const std::string& dir, std::optional<Millis> time_max);

}  // namespace flux::engine
