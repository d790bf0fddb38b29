// Keeps the replicas of one worker within the budget of the disk (node/storage/disk_budget.h), tells other nodes when
// the disk is short, and brings back followers that a full disk has left behind.
//
// Owned by the worker's loop.
#pragma once

#include <functional>
#include <map>
#include <memory>

#include "base/lifetime.h"
#include "net/peer_link.h"
#include "node/node_registry.h"
#include "node/options.h"
#include "node/peer_messages.h"
#include "node/replica/replica.h"
#include "node/storage/snapshot_store.h"

namespace flux::node {

class DiskKeeper {
 public:
  // See node/worker.h and node/upkeep/scrub_host.h.
  class Host {
   public:
    virtual ~Host() = default;
    virtual env::Loop& loop() = 0;
    virtual const std::map<GroupId, std::unique_ptr<Replica>>& replicas() const = 0;
    virtual void call(NodeId peer, PeerMessage type, std::string_view body, net::CallDone done) = 0;
    virtual bool is_saving(GroupId id) const = 0;
    virtual void begin_saving(GroupId id) = 0;
    virtual void end_saving(GroupId id, const Status& status) = 0;
    virtual void shorten_log(Replica& replica, LogLength log) = 0;
    virtual void take_snapshot(Replica& replica, absl::AnyInvocable<void(Result<SavedSnapshot>)> done,
                               LogLength log) = 0;
    virtual void send_snapshot(Replica& replica, const raft::SnapshotRequest& request,
                               const std::function<void(Index, const Status&)>& done) = 0;
  };

  // The parts of the node that a keeper uses. They outlive it.
  struct Parts {
    NodeId self;
    EngineKind engine;
    env::Executor& background;
    const wal::Wal& wal;
    DiskBudget& disk;
    Admission& admission;
    const NodeRegistry& registry;
    SnapshotStore& snapshots;
  };

  // The keeper of worker 0 also looks at the disk.
  DiskKeeper(Host& host, Parts parts, uint64_t worker) : host_(host), parts_(parts), worker_(worker) {}

  // Decides which writes the disk still allows.
  void judge();
  // Call this five times a second.
  void maintain();

 private:
  // A follower with a short disk, as its leader sees it.
  struct Follower {
    Index match;
    MonoTime stuck_at;  // unless `match` moves before
    Micros pause;       // after the next attempt to help it
  };

  void announce();
  void free_space();
  void drop_fallback(const Replica& replica);
  void watch_followers();
  void rescue(Replica& replica, const raft::PeerStatus& peer);

  Host& host_;
  const Parts parts_;
  const uint64_t worker_;
  std::map<GroupId, EntryId> without_fallback_;  // the newest snapshot when the older ones were last dropped
  std::map<std::pair<GroupId, NodeId>, Follower> followers_;
  Lifetime lifetime_;
};

// Estimates the size of a snapshot of the engine.
uint64_t stored_bytes(engine::Engine& engine);

}  // namespace flux::node
