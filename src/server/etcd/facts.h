// Facts are what the loops of one door share. Any thread may use them.
#pragma once

#include <atomic>
#include <mutex>

#include "api/kv_service.h"
#include "server/etcd/call_counts.h"
#include "server/etcd/pins.h"
#include "server/etcd/token_uses.h"

namespace flux::server::etcd {

// The newest state of the store that an answer of this door has shown. Its serializable reads are no older.
class ShownPosition {
 public:
  void raise(KeyspaceId keyspace, const api::Position& position) {
    const auto order = [](const api::Position& each) { return std::tuple(each.timeline, each.config, each.index); };
    const std::lock_guard lock(mutex_);
    const bool is_newer = position.group == position_.group && position.timeline == position_.timeline
                              ? position.index > position_.index
                              : order(position) > order(position_);
    if (is_newer || keyspace != keyspace_) keyspace_ = keyspace, position_ = position;
  }
  std::optional<api::Position> of(KeyspaceId keyspace, uint64_t timeline) const {
    const std::lock_guard lock(mutex_);
    return keyspace == keyspace_ && timeline == position_.timeline ? std::optional(position_) : std::nullopt;
  }

 private:
  mutable std::mutex mutex_;
  KeyspaceId keyspace_;     // guarded by mutex_
  api::Position position_;  // guarded by mutex_
};

// The numbers are slightly delayed.
struct Facts {
  std::atomic<bool> has_leader = true;
  std::atomic<bool> is_shut_out = false;  // there is no leader, and other nodes refuse this one, as after its removal
  std::atomic<uint64_t> terms_seen = 0;
  std::atomic<bool> lacks_space = false;  // the cluster has refused the last put for it
  std::atomic<MonoTime> space_known_until = MonoTime();
  std::atomic<bool> is_importing = false;
  std::atomic<uint64_t> bytes = 0;
  std::atomic<uint64_t> keys = 0;
  std::atomic<uint64_t> leases = 0;
  std::atomic<int64_t> revision = 0;
  std::atomic<int64_t> compacted = 0;
  std::atomic<uint64_t> watchers = 0;
  std::atomic<uint64_t> pending_writes = 0;
  std::atomic<uint64_t> failed_writes = 0;  // in an outage
  ShownPosition shown;
  Pins pins;
  TokenUses tokens;
  // For each loop, the counts of all methods. The list is complete before the loops run.
  std::vector<std::shared_ptr<std::vector<CallCounts>>> calls;
};

}  // namespace flux::server::etcd
