// The lowest cluster version that a node works with. It is pinned in the identity file, so that no older binary opens
// the data directory, and the node refuses older peers. It never falls.
//
// Thread-safe.
#pragma once

#include <atomic>
#include <map>
#include <mutex>

#include "node/storage/identity.h"

namespace flux::node {

class VersionPin {
 public:
  // All references must outlive the pin, and `identity` must not change any more.
  // `has_data`: the directory had replicas of groups with keys when the node started.
  VersionPin(env::Fs& fs, const StorageOptions& options, const Identity& identity, bool has_data)
      : fs_(fs), options_(options), identity_(identity), has_data_(has_data), pinned_(identity.pinned) {}

  VersionRange range() const { return {.min = pinned_, .max = options_.newest_version}; }
  // Pins `version`, unless a higher one is pinned. Durable on return. kUnsupported: it is above range().
  Status raise(ClusterVersion version) { return version <= range().min ? Status() : store(version); }
  // The same, but writes the file even if the pin stays. This shows whether the disk would take a higher pin.
  Status store(ClusterVersion version);

  // kUnsupported if this node and the sender of the greeting have no version in common.
  Status check(const net::Hello& theirs) const;
  // As check(), for a member of the cluster. Also takes over a higher pin of that member, which may send entries and
  // snapshots that need it. kPrecondition if only the data of that member is still that of version 0.
  Status admit(const net::Hello& theirs);
  // The newest version that this node and all admitted peers support.
  ClusterVersion newest_in_common() const;

 private:
  env::Fs& fs_;
  const StorageOptions& options_;
  const Identity& identity_;
  const bool has_data_;
  mutable std::mutex mutex_;
  std::atomic<ClusterVersion> pinned_;             // changed under mutex_
  std::map<NodeId, ClusterVersion> peers_newest_;  // guarded by mutex_
};

}  // namespace flux::node
