// The migration of a data directory of cluster version 0 (docs/design/0021-versions.md).
//
// It rewrites no data. It notes in the identity where each log of version 0 ends, so that ReplicaLog::read_entries()
// can mark the entries, and pins version 2. The migration thus takes effect with one atomic write.
#pragma once

#include "engine/engine.h"
#include "node/storage/identity.h"
#include "node/storage/replica_list.h"
#include "wal/wal.h"

namespace flux::node {

// Versions 0 and 1 have the same format numbers. Only the node records in group 0 tell which one wrote a directory.
enum class DataOrigin : uint8_t {
  kVersion0Only,
  kVersion0ThenVersion1,  // version 1 did not understand the log of version 0, and created the cluster again
  kLaterVersion,          // or the directory has no data
};

// `control` has the newest stored state of group 0.
Result<DataOrigin> find_data_origin(engine::Engine& control, const wal::Wal& wal);

// Changes the identity of a directory whose origin is kVersion0Only. The caller must save it.
void migrate_from_version_0(Identity& identity, const wal::Wal& wal, const ReplicaList& replicas);

}  // namespace flux::node
