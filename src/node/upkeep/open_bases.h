// The snapshots that this node hands out to backup agents. Owned by the loop of group 0.
//
// A snapshot in memory keeps a copy of every leaf that changes while an agent reads. If that takes much memory, the
// snapshot moves to the disk.
#pragma once

#include "api/backup_calls.h"
#include "node/upkeep/parts.h"

namespace flux::node {

class OpenBases {
 public:
  explicit OpenBases(const UpkeepParts& parts);

  void open(const api::OpenBase& call, api::CallDone done);
  void read(const api::ReadBase& call, api::CallDone done);
  void close(uint64_t id);

 private:
  struct Base;
  using BasePtr = std::shared_ptr<Base>;
  // Runs on the loop of the replica's worker.
  void open_when_ready(const api::OpenBase& call, const BasePtr& base, MonoTime until, api::CallDone done);
  void add(uint64_t id, const BasePtr& base);
  // Runs at intervals while the base is open.
  void look_after(uint64_t id);

  const UpkeepParts parts_;
  std::map<uint64_t, BasePtr> bases_;
};

}  // namespace flux::node
