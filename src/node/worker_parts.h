// The context that the parts of a worker (worker.h) share.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <unordered_map>
#include <utility>
#include <vector>

#include "node/cluster_clock.h"
#include "node/control/reconciler_host.h"
#include "node/memory_pressure.h"
#include "node/node_registry.h"
#include "node/options.h"
#include "node/peer_links.h"
#include "node/replica/replica.h"
#include "node/storage/identity.h"
#include "node/storage/persister.h"
#include "node/storage/snapshot_store.h"

namespace flux::node {

// The parts of a node that its workers share. They outlive the workers.
struct NodeShared {
  const NodeOptions& options;
  World& world;
  const Identity& identity;
  KnownPeers& known_peers;
  VersionPin& pin;
  wal::Wal& wal;
  Persister& persister;
  DiskBudget& disk;
  Admission& admission;
  MemoryPressure& pressure;
  ClusterClock& clock;
  NodeRegistry& registry;
  SnapshotStore& snapshots;
  // Called on the worker's loop after a change of a replica's role, members or shards, or of the controller's state.
  std::function<void(Replica&)> state_changed;
  // Proposes a command to the controller. `done` runs on `loop`.
  std::function<void(env::Loop& loop, const ctrl::Command& command, ReconcilerHost::Submitted done)> submit;
  // See ReconcilerHost::catch_up. `done` runs on `loop`.
  std::function<void(env::Loop& loop, api::AdminDone done)> catch_up;
  // See ReconcilerHost::report_load. Thread-safe.
  std::function<void(LoadReport report)> report_load;
  SearchThreads search_threads{world.search_threads.empty() ? world.side_threads : world.search_threads};
  const LinkFiles links{world.fs, options.data_dir};

  // A node of a large cluster does not greet all others, so it knows this only once the cluster has the version.
  bool all_nodes_support(ClusterVersion version) const {
    return (registry.ids().size() <= options.mesh_nodes_max ? pin.newest_in_common() : pin.range().min) >= version;
  }
};

// The replicas of one worker, and which of them have something to do in its next round.
class ReplicaTable {
 public:
  void add(std::unique_ptr<Replica> replica) {
    const GroupId id = replica->id();
    by_id_.emplace(id, replica.get());
    all_.emplace(id, std::move(replica));
  }
  void remove(GroupId id) {
    std::erase(awake_, find(id));
    by_id_.erase(id);
    all_.erase(id);
  }
  // Null: this worker has no replica of the group.
  Replica* find(GroupId id) const {
    const auto found = by_id_.find(id);
    return found == by_id_.end() ? nullptr : found->second;
  }
  const std::map<GroupId, std::unique_ptr<Replica>>& all() const { return all_; }

  void wake(Replica& replica) {
    if (!std::exchange(replica.record().is_awake, true)) awake_.push_back(&replica);
  }
  bool has_awake() const { return !awake_.empty(); }
  // Replaces `round` by the replicas that are awake. The caller clears their marks.
  void take_awake(std::vector<Replica*>& round) {
    round.clear();
    round.swap(awake_);
  }

 private:
  std::map<GroupId, std::unique_ptr<Replica>> all_;
  std::unordered_map<GroupId, Replica*> by_id_;  // the same, for fast lookup
  std::vector<Replica*> awake_;
};

// All of these outlive the parts, which run on `loop`.
struct WorkerParts {
  NodeShared& shared;
  env::Loop& loop;
  ReplicaTable& replicas;
  PeerLinks& peers;
  uint64_t number;

  // The first worker does what one of them must do.
  bool is_first() const { return number == 0; }
  const NodeOptions& options() const { return shared.options; }
  bool is_in_memory() const { return shared.options.engine == EngineKind::kMemory; }
  WallMillis wall_now() const { return shared.clock.bound(loop.wall_now(), loop.now()); }
};

}  // namespace flux::node
