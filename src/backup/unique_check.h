// Finds the values that a restore would repeat in a unique field. Loaded keys are no transactions, so the groups do not
// refuse them.
#pragma once

#include "backup/replay.h"
#include "backup/target.h"

namespace flux::backup {

// The keys that a restore brings into one keyspace.
struct Arrivals {
  api::KeyspaceRef source;           // in the backup
  std::vector<const Slice*> slices;  // if several have a key, the first one counts
  std::string prefix;                // other keys are left out
};

// The treatment that a restore gives to the keys that the cluster has.
enum class Existing : uint8_t {
  kNone,  // there are none, and the cluster is not asked
  kKeep,
  kReplace,
  kLoaded,  // the restore is over, so only the keys of the cluster count
};

// Describes the first few repeated values; empty: there is none. `index` is one of the cluster. Changes nothing, and
// needs memory for the keys and unique values that arrive under the index.
Result<std::vector<std::string>> find_repeated_values(const Target& target, const api::IndexDefinition& index,
                                                      const Arrivals& arrivals, Existing existing);

}  // namespace flux::backup
