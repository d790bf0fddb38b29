// Tells which of the stored flushes have hit a keyspace. A flush names ranges of keys, and a keyspace that is made
// again under its old name has another range.
#pragma once

#include "backup/restore.h"

namespace flux::backup {

// Returns the flushes of the keyspace that the options name, or all. A flush whose objects are damaged is among them.
// `target` is the state of the cluster that is restored.
Result<std::vector<Flush>> flushes_of(const Repository& repository, const Inventory& inventory,
                                      const RestoreOptions& options, const ctrl::State& target);

}  // namespace flux::backup
