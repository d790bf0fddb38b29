// A node of a cluster, without the doors that clients connect to.
//
// start() creates the node before its loops run. Each loop then runs on its own thread, or in the simulator. The
// services of a loop must be called on that loop. Destroy the node after its loops have stopped.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "api/admin_service.h"
#include "api/cluster_map.h"
#include "api/kv_service.h"
#include "api/slot_owners.h"
#include "api/traffic.h"
#include "api/users.h"
#include "base/memory_room.h"
#include "node/options.h"
#include "node/peer_traffic.h"
#include "node/storage/identity.h"
#include "node/storage/persister.h"
#include "wal/wal.h"

namespace flux::node {

// Statistics of a node that do not belong to a group.
struct NodeStats {
  wal::Stats wal;
  SyncStats sync;
  bool log_full = false;
  uint64_t memory_used_bytes = 0;
  api::WaitUsages<uint64_t> waits = {};  // the longest one of each request
  PeerTraffic::Totals peers = {};
};

class Node {
 public:
  // `ticket`: the cluster's answer to a node that joins it (join.h). Null for a founder of a cluster, and if the
  // directory already belongs to a node.
  static Result<std::unique_ptr<Node>> start(World world, NodeOptions options, const JoinTicket* ticket);
  virtual ~Node() = default;

  // Keeps the node from announcing an address for the protocol. REQUIRES: the loops do not run yet.
  virtual void withdraw(std::string_view protocol) = 0;

  // The services of World::loops[loop].
  virtual api::KvService& kv(size_t loop) = 0;
  virtual api::AdminService& admin(size_t loop) = 0;
  virtual api::KvService& catalog(size_t loop) = 0;  // catalog.h
  // Sends a message of a door to World::on_broadcast of every other node, at most once. A node that is down, or has
  // much to take already, does not get it. Messages from one loop arrive in their order.
  virtual void broadcast(size_t loop, std::string_view message) = 0;
  // The same for some of the nodes.
  virtual void multicast(size_t loop, std::span<const NodeId> nodes, std::string_view message) = 0;
  // Saves a snapshot of each replica, one after the other. `done` runs on `loop`.
  virtual void save_snapshots(size_t loop, api::AdminDone done) = 0;
  // The functions from here to set_memory_bytes_max() are thread-safe.
  virtual const api::SlotOwners& slot_owners() const = 0;
  virtual const api::ClusterMap& cluster_map() const = 0;
  virtual const api::UserSource& users() const = 0;
  virtual env::Address peer_address() const = 0;
  virtual const Identity& identity() const = 0;
  virtual NodeStats stats() const = 0;
  virtual api::Traffic& traffic() = 0;
  // Takes over the options of the type Live.
  virtual void set_live_options(const NodeOptions& options) = 0;
  // See NodeOptions::memory_bytes_max.
  virtual Status check_memory() const = 0;
  virtual std::shared_ptr<MemoryRoom> memory_room() const = 0;
  virtual uint64_t memory_bytes_max() const = 0;
  virtual void set_memory_bytes_max(uint64_t bytes) = 0;

  // Transfers the leadership of all groups to other nodes, then calls `done` on loop 0. Takes a few seconds at most.
  // The node still serves requests meanwhile.
  virtual void drain(env::Task done) = 0;
  // Makes the log durable and closes it. REQUIRES: the loops have stopped. Call nothing else afterwards.
  virtual Status close() = 0;

  // The other members of the cluster, as this node knows them. Thread-safe.
  virtual std::vector<NodeId> other_nodes() const = 0;
  // Sends a request to World::on_door_call of another node. Call it on loop 0, where `done` runs in a later turn. A
  // node that cannot be reached, or is of an older release, fails the call at once; one that hangs, within seconds.
  virtual void call_door(NodeId node, std::string_view request, api::CallDone done) = 0;
  // The same on any loop. The request arrives after the messages that this loop has sent to the node.
  virtual void call_door_behind_messages(size_t loop, NodeId node, std::string_view request, api::CallDone done) = 0;
};

}  // namespace flux::node
