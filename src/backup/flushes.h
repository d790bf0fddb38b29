// Finds FLUSHALL, FLUSHDB and other deletions of ranges in the logs of groups.
#pragma once

#include "backup/connection.h"
#include "backup/key_ranges.h"
#include "backup/repository.h"

namespace flux::backup {

std::vector<api::KeyRange> flushed_by(const api::Command& command);

// Reads from the links of a stored flush what it has deleted.
Result<std::vector<api::KeyRange>> flushed_ranges(const Repository& repository, const Flush& flush);

// Asks the cluster whether an entry after the stored ones is a flush. kNo only if it has shown them all.
// REQUIRES: the cluster has the timeline of `progress`.
enum class HasFlush : uint8_t { kNo, kYes, kUnknown };
HasFlush has_flush_after(const Progress& progress, Connection& connection);

}  // namespace flux::backup
