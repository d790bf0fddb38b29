// Finds FLUSHALL, FLUSHDB and other deletions of ranges in the logs of groups.
#pragma once

#include "backup/connection.h"
#include "backup/key_ranges.h"
#include "backup/records.h"

namespace flux::backup {

std::vector<api::KeyRange> flushed_by(const api::Command& command);

// Asks the cluster for the entries after the stored ones. True only if it has shown them all, and none is a flush.
// REQUIRES: the cluster has the timeline of `progress`.
bool has_no_flush_after(const Progress& progress, Connection& connection);

}  // namespace flux::backup
