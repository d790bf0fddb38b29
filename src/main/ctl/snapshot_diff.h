// Finds the keys in which two snapshot files of a group differ.
#pragma once

#include <string>
#include <vector>

#include "base/status.h"
#include "base/types.h"
#include "env/fs.h"

namespace flux::main::ctl {

struct SnapshotDiff {
  struct Difference {
    std::string_view what;  // a literal
    std::string where;      // "keyspace 1", or the family of an internal record
    std::string key;        // as api::key_text()
  };

  flux::Index index_a;
  flux::Index index_b;
  uint64_t count = 0;
  uint64_t written_since = 0;     // keys that are left out
  std::vector<Difference> first;  // at most `shown_max`
};

// Reads each file twice, and keeps only the names of large collections in memory. If the files have different indexes,
// only users' keys are compared, without those that were written after the older file.
Result<SnapshotDiff> diff_snapshots(env::Fs& fs, const std::string& path_a, const std::string& path_b,
                                    size_t shown_max);

}  // namespace flux::main::ctl
