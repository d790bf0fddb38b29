// The KvService of one loop: sends each request to the groups that own its keys, on this node or others, and merges
// their answers. If a group does not serve the keys now, for example because their shard is moving, the router sends
// the request again by the newest cluster state, until the request's deadline.
//
// If one group owns all keys, the request goes to the replica on this worker, to another worker of this node, or to a
// node that has a replica. Otherwise it is a transaction over groups (router_transactions.cc), or each group gets its
// part (client/split.h, group_reads.h).
//
// Owned by its worker's loop.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <variant>

#include "api/kv_service.h"
#include "api/request_codec.h"
#include "base/lifetime.h"
#include "client/leader_cache.h"
#include "node/control/cluster_state.h"
#include "node/group_reads.h"
#include "node/lanes.h"
#include "node/remote_writes.h"
#include "node/replica/requests.h"
#include "node/routing.h"
#include "node/worker.h"
#include "node/write_run.h"

namespace flux::node {

class Router final : public api::KvService, public Routing, private LaneHost {
 public:
  // `self`: this node. `worker` is one of `workers`; both outlive the router.
  Router(NodeId self, Worker& worker, Workers& workers);
  ~Router() override;
  Router(const Router&) = delete;
  Router& operator=(const Router&) = delete;

  // api::KvService
  void write(const api::WriteRequest& request, api::WriteDone done) override;
  void read(const api::ReadRequest& request, api::ReadDone done) override;
  void send_runs() override;
  api::CrossGroup cross_group() const override { return worker_.options().cross_group; }
  std::optional<GroupId> group_for_run(api::KeyspaceRef keyspace, std::string_view key) const override;
  // A connection that counts on one group sends strict writes (lanes.h), which a move can make fail. So the answer is
  // nullopt as soon as a move is possible.
  std::optional<GroupId> only_group() const override {
    return routes().has_empty_group() || worker_.admission().may_miss_moves() ? std::nullopt : routes().only_group();
  }

  // Routing
  void send(GroupId group, WaitingWrite write) override { send(group, std::move(write), std::nullopt); }
  void send(GroupId group, WaitingRead read) override;
  void reroute(WaitingWrite write) override;
  void reroute(WaitingRead read) override;
  void read_as_program(WaitingRead read) override;
  env::Loop& loop() override { return worker_.loop(); }
  void retry_waiting() override;
  void pull_shard(GroupId source, const kv::ExportRequest& request, ReconcilerHost::Pulled done) override;
  void release_shard(GroupId source, ShardId shard, ConfigNum num, api::AdminDone done) override;

  // Routes a request that needs no completion, also while the node is closed to clients.
  void write_complete(const api::WriteRequest& request, api::WriteDone done);

  // Asks the leader of a group whether this node is no longer a member. The value is that leader's term.
  using MayLeave = std::function<void(Result<Term>)>;
  void ask_to_leave(GroupId group, MayLeave done);

 private:
  struct Waiting {
    std::variant<WaitingWrite, WaitingRead> request;
    env::TimerId timer;
  };

  const client::RoutingMap& routes() const { return *worker_.cluster_state()->routes; }
  // Whether the cluster state of this worker lacks the keyspace. The request is then answered as one for a dropped
  // keyspace.
  bool is_dropped(api::KeyspaceRef keyspace) const { return !routes().empty() && !routes().has(keyspace); }
  MonoTime new_deadline(MonoTime wanted) const;

  // --- Writes
  // kNewest: the node has caught up with the controller since the write came. See flushes_all().
  enum class Map : uint8_t { kAnyAge, kNewest };
  void route(WaitingWrite write, Map map = Map::kAnyAge);
  void route_by_newest_map(WaitingWrite write);
  // Completes a request before it is routed. `memory` gets its commands.
  api::WriteRequest complete(api::WriteRequest request, std::vector<api::Command>& memory);
  void scatter(const api::WriteRequest& request, WriteWaiter whole);
  // `erases_only`: see WritePath::submit(); nullopt: not known yet.
  void send(GroupId group, WaitingWrite write, std::optional<bool> erases_only);
  void send_to_leader(GroupId group, WaitingWrite write);
  // 0 while the group may begin to serve a shard between two writes. kNoGroup: any group.
  uint64_t epoch_of(GroupId group) const;
  // Begins an epoch if the last write to the group took the other way.
  void note_way(GroupId group, bool is_local);
  // Writes, and then waits for the standbys.
  void write_durably(api::WriteRequest request, api::WriteDone done);
  // --- Runs of writes (router_runs.cc)
  // Takes `done`, and keeps the write until send_runs(). Returns false if it is not fit for a run.
  bool join_run(const api::WriteRequest& request, api::WriteDone& done);
  uint64_t epoch_of_run(GroupId group);
  void end_run(WriteRun& run, const api::WriteReply& reply, InLane order, MonoTime deadline);
  // --- Transactions over groups (router_transactions.cc)
  // Marks the epochs of transactions, which are never under way together with other writes of their lane.
  static constexpr uint64_t kCoordinatedEpoch = uint64_t{1} << 63;
  // How a write relates to those of its lane in other groups.
  enum class Ordering : uint8_t {
    kNone,
    kFollows,             // it follows the earlier ones
    kFollowsAndPrecedes,  // and the later ones follow it
  };
  Ordering ordering_of(const api::WriteRequest& request) {
    if (request.lane == 0) return Ordering::kNone;
    if (!only_group() && is_open_ended(request)) return Ordering::kFollowsAndPrecedes;
    const bool follows = request.cross_group == api::CrossGroup::kOrdered || lanes_.has_barrier(request.lane);
    return follows ? Ordering::kFollows : Ordering::kNone;
  }
  // Whether its leader may find that the request needs other groups: for undeclared keys of a script, or a unique
  // value.
  bool is_open_ended(const api::WriteRequest& request);
  uint64_t coordinated_epoch() const;
  api::CrossGroup level_of(api::CrossGroup wanted) const {
    return wanted == api::CrossGroup::kDefault ? cross_group() : wanted;
  }
  api::CrossGroup level_of(const WriteWaiter& waiter) const {
    return waiter.way == WriteWaiter::Way::kSplit ? api::CrossGroup::kSplit : cross_group();
  }
  bool may_coordinate(const api::WriteRequest& request) const;
  // Whether a request that no single group can serve must go to a coordinator, and is not split.
  bool must_coordinate(const api::WriteRequest& request, api::CrossGroup level) const;
  // Takes `done` if the request goes to a coordinator. `single`: the group that has all its keys, or kNoGroup.
  bool write_coordinated(const api::WriteRequest& request, GroupId single, Ordering ordering, api::WriteDone& done);
  void coordinate(WaitingWrite write);
  // Whether a read of keys in several groups must see them at one moment.
  bool must_read_atomically(const api::ReadRequest& request) const;
  // --- LaneHost
  uint64_t epoch_of(const WaitingWrite& write) override;
  GroupId destination_of(const WaitingWrite& write) override;
  void send_now(WaitingWrite write) override { route(std::move(write)); }
  void send_after_pause(WaitingWrite write) override;
  bool may_coordinate(const WaitingWrite& write) override;
  // --- Reads
  void route(WaitingRead read);
  // An error if this node cannot serve a read after its positions.
  Status check_positions(const api::ReadRequest& request) const;
  void send_to_peer(GroupId group, WaitingRead read);

  // The replica on this worker, if it takes requests.
  Replica* local_replica(GroupId group);
  // The same, if it has its first snapshot.
  Replica* readable_replica(GroupId group);
  // Whether this node has a replica, on any of its workers.
  bool is_on_this_node(GroupId group) const;
  // Returns the node to ask for a group; kNobody if none is known.
  NodeId choose_peer(client::LeaderCache& cache, GroupId group);

  // The bytes of a write. Reads are small.
  static size_t bytes_of(const Waiting& waiting);
  void wait(Waiting waiting, uint32_t attempts);
  void retry(uint64_t number);

  const NodeId self_;
  Worker& worker_;
  Workers& workers_;
  Rng rng_;
  client::LeaderCache leader_cache_;  // for reads
  // For moves and requests to leave. A follower that keeps answering reads would draw them to itself for ever.
  client::LeaderCache upkeep_cache_;
  std::map<GroupId, std::unique_ptr<RemoteWrites>> remote_writes_;
  std::set<GroupId> detours_;  // the groups whose last write went to remote_writes_
  Lanes lanes_;
  std::vector<std::unique_ptr<WriteRun>> runs_;  // not sent yet; at most one for each group
  std::set<GroupId> takes_runs_;                 // the groups that have answered one
  Published<QuotaAccounts>::Reader accounts_{worker_.admission().quotas().accounts};
  std::map<uint64_t, Waiting> waiting_;
  size_t waiting_bytes_ = 0;
  uint64_t next_number_ = 1;
  // Memory that is reused from one request to the next.
  api::DecodedRequest decoded_;
  std::vector<std::string_view> read_keys_;
  GroupReads group_reads_{worker_.loop(), *this, [this]() -> const client::RoutingMap& { return routes(); }, rng_};
  Lifetime lifetime_;
};

}  // namespace flux::node
