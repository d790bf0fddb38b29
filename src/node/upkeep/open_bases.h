// The snapshots that this node hands out to backup agents. Owned by the loop of group 0.
//
// A replica in memory saves a file, because its snapshot would keep every changed leaf in memory while a slow agent
// reads. RocksDB makes the bytes of the same file from a snapshot, piece by piece, and needs no room on the disk.
#pragma once

#include "api/backup_calls.h"
#include "node/upkeep/parts.h"

namespace flux::node {

class OpenBases {
 public:
  explicit OpenBases(const UpkeepParts& parts) : parts_(parts) {}

  void open(const api::OpenBase& call, api::CallDone done);
  void read(const api::ReadBase& call, api::CallDone done);
  void close(uint64_t id);

 private:
  class SnapshotBytes;
  struct Base;
  using BasePtr = std::shared_ptr<Base>;
  // These run on the loop of the replica's worker.
  void open_when_ready(const api::OpenBase& call, const BasePtr& base, MonoTime until, api::CallDone done);
  Result<std::string> snapshot(Replica& replica, const BasePtr& base);

  void close_when_idle(uint64_t id);

  const UpkeepParts parts_;
  std::map<uint64_t, BasePtr> bases_;
};

}  // namespace flux::node
