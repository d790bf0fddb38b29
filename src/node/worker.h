// A worker: one thread's event loop with the replicas that it owns, and its connections to the other nodes.
//
// During a turn of the loop, events only add input to replicas. At the end of the turn run_once() takes the replicas
// with something to do through the steps of a round, and each step handles all of them. So the replicas share one frame
// to each peer and one write of the log.
//
// Owned by its loop; other threads post to the loop.
#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <memory>
#include <vector>

#include "node/beats.h"
#include "node/clock_watch.h"
#include "node/control/group_reconciler.h"
#include "node/disk_keeper.h"
#include "node/eviction_pacer.h"
#include "node/leader_search.h"
#include "node/long_entries.h"
#include "node/placement.h"
#include "node/routing.h"
#include "node/snapshot_transfers.h"
#include "node/upkeep/scrub_checks.h"
#include "node/upkeep/scrub_repairs.h"

namespace flux::node {

class Worker final : public ReplicaHost, public ReconcilerHost {
 public:
  Worker(NodeShared& shared, env::Loop& loop, uint64_t number);
  ~Worker() override;

  // --- Replicas
  struct Opening {
    std::unique_ptr<engine::Engine> engine;
    raft::Membership founding;                 // before the first entry; empty: the replica joins a running group
    bool promised = false;                     // the replica has run before
    kv::SystemStateMachine* system = nullptr;  // the controller; group 0 only
    ConfigNum born;                            // ctrl::Group::born
  };
  // Opens a replica from its newest snapshot, engine and log.
  Status add_replica(GroupId id, Opening opening);
  // Stops the replica: it sends no more messages. Returns its last term and vote.
  HardState silence(GroupId id);
  // Removes the replica, its log and its snapshots. The caller must then remove the data in the engine.
  Status remove_replica(GroupId id);
  // Null: this worker has no replica of the group.
  Replica* find(GroupId id) { return replicas_.find(id); }
  const std::map<GroupId, std::unique_ptr<Replica>>& replicas() const { return replicas_.all(); }
  // Transfers the leadership of a group to `target`. kNotFound or kNotLeader if this node cannot.
  void transfer(GroupId id, NodeId target, api::AdminDone done);

  // Begins to run rounds. REQUIRES: set_routing() was called.
  void start();
  void set_routing(Routing& routing) { routing_ = &routing; }
  Routing& routing() { return *routing_; }
  void set_cluster_state(ClusterStatePtr cluster_state);
  Rng fork_rng() { return rng_.fork(); }
  // Whether requests of clients are refused, during a whole restore or a recovery, or after one that has removed this
  // node.
  bool is_closed() const { return is_closed_; }
  Status why_closed() const;

  // --- Peers
  // Sends a request to another node; see PeerLinks::call.
  void call(NodeId peer, PeerMessage type, std::string_view body, net::CallDone done,
            std::optional<net::Channel> channel = {}) {
    peers_.call(peer, type, body, std::move(done), channel);
  }
  // See Node::multicast.
  void multicast(std::span<const NodeId> nodes, std::string_view message) { peers_.multicast(nodes, message); }
  // Asks another node to transfer the leadership of a group.
  void call_transfer(NodeId leader, const TransferCall& transfer, api::AdminDone done);

  // --- Parts
  Snapshots& snapshots() { return snapshots_; }
  SnapshotTransfers& transfers() { return transfers_; }
  EvictionPacer& eviction() { return eviction_; }
  scrub::Checks& checks() { return checks_; }
  scrub::Repairs& repairs() { return repairs_; }

  // --- ReplicaHost and ReconcilerHost, also used by others
  env::Loop& loop() override { return loop_; }
  WallMillis wall_now() override { return parts_.wall_now(); }
  Admission& admission() override { return shared_.admission; }
  void wake(Replica& replica) override { replicas_.wake(replica); }
  void forward_write(const WriteForward& write, PeerReply reply) override;
  const ClusterStatePtr& cluster_state() const override { return cluster_state_; }
  void catch_up(api::AdminDone done) override { shared_.catch_up(loop_, std::move(done)); }
  const NodeOptions& options() const { return shared_.options; }
  const raft::Distances& distances() const override { return distances_; }
  bool is_recovering() const override {
    return shared_.known_peers.fence() != cluster_state_->upkeep->recovery || shared_.known_peers.is_superseded();
  }
  std::string refusal() const override { return shared_.registry.refusal(); }
  // See api::ScriptEngine.
  bool may_use_other_keys(const api::Script& script) {
    return scripting().make_engine && script_engine().may_use_other_keys(script);
  }

 private:
  // --- ReplicaHost
  const ReplicaOptions& replica_options() const override { return shared_.options; }
  const Scripting& scripting() const override { return shared_.world.scripting; }
  api::ScriptEngine& script_engine() override {
    if (script_engine_ == nullptr) script_engine_ = scripting().make_engine();
    return *script_engine_;
  }
  Rhythm& write_rhythm() override { return beats_.writes(); }
  Rhythm& read_rhythm() override { return beats_.reads(); }
  void holds_requests(Replica& replica) override;
  void send(GroupId group, const raft::Message& message) override;
  void send_snapshot(Replica& replica, const raft::SnapshotRequest& request) override {
    transfers_.send_for_core(replica, request);
  }
  void state_changed(Replica& replica) override;
  void checked(Replica& replica) override { checks_.take(replica); }
  void wrote_much() override { measure_memory(), disk_.judge(); }
  LongWork& long_work() override { return long_work_; }
  void reroute(WaitingWrite write) override { routing_->reroute(std::move(write)); }
  void reroute(WaitingRead read) override { routing_->reroute(std::move(read)); }
  void read_as_program(WaitingRead read) override { routing_->read_as_program(std::move(read)); }
  std::shared_ptr<const Placement> placement() const override { return placement_of(*cluster_state_); }
  void send_step(GroupId group, std::string request, api::WriteDone done) override;
  void halted(Replica& replica, const Status& why) override;
  Observer* observer() override { return shared_.world.observer; }

  // --- ReconcilerHost
  const ControlOptions& control_options() const override { return shared_.options; }
  void submit(const ctrl::Command& command, Submitted done) override {
    shared_.submit(loop_, command, std::move(done));
  }
  void report_load(LoadReport report) override { shared_.report_load(std::move(report)); }
  void ask_to_lead(GroupId group, NodeId leader, api::AdminDone done) override {
    call_transfer(leader, {.group = group, .target = shared_.identity.node}, std::move(done));
  }
  void pull_shard(GroupId source, const kv::ExportRequest& request, Pulled done) override {
    routing_->pull_shard(source, request, std::move(done));
  }
  void release_shard(GroupId source, ShardId shard, ConfigNum num, api::AdminDone done) override {
    routing_->release_shard(source, shard, num, std::move(done));
  }
  MonoTime copies_resume_at() const override { return copies_from_; }
  void count_copied(uint64_t bytes) override;

  // --- The steps of a round
  void run_once();
  void collect();
  void step();
  void send_now();
  void persist();
  void take_results();
  void send_after_persist();
  void apply();
  void answer();

  void request_turn();
  // Wakes the replicas whose oldest unpersisted records are durable now.
  void wake_durable();
  void rearm(Replica& replica);
  void on_tick();
  void measure_memory();
  // Tells a replica what it must know of the cluster state.
  void inform(Replica& replica) const;
  void measure_distances();
  // Call this after Replica::restart().
  void restarted(Replica& replica);
  SnapshotTransfers::Events transfer_events();

  NodeShared& shared_;
  std::unique_ptr<api::ScriptEngine> script_engine_;  // null until the first script
  env::Loop& loop_;
  Rng rng_;
  ClusterStatePtr cluster_state_ = std::make_shared<const ClusterState>();
  Routing* routing_ = nullptr;
  bool is_closed_ = is_recovering();

  LongWork long_work_;
  Beats beats_{loop_, shared_.persister};  // outlives the replicas
  ReplicaTable replicas_;
  std::map<GroupId, std::unique_ptr<GroupReconciler>> reconcilers_;  // of groups that hold shards
  const WorkerParts parts_;
  Snapshots snapshots_{parts_};
  SnapshotTransfers transfers_;
  scrub::Checks checks_{parts_, snapshots_};
  scrub::Repairs repairs_{parts_, snapshots_, transfers_, std::bind_front(&Worker::restarted, this)};
  DiskKeeper disk_{parts_, snapshots_, transfers_};
  EvictionPacer eviction_{parts_};
  ClockWatch clocks_{parts_};
  LeaderSearch leader_search_{parts_};
  LongEntries long_entries_{parts_};
  MonoTime copies_from_;
  raft::Distances distances_;
  bool low_traffic_ = false;  // the worker has many replicas, which therefore send fewer messages

  std::vector<Replica*> round_;  // being processed in this round
  bool must_write_ = false;      // a replica of this round needs a write of the log
  std::vector<Replica*> waiting_for_disk_;
  std::vector<Replica*> holding_requests_;  // may have requests that wait; checked at every tick
  bool turn_requested_ = false;             // a task was posted only to get another turn

  env::TimerId tick_timer_;
  uint64_t ticks_ = 0;
  Lifetime lifetime_;
  PeerLinks peers_;  // last, because its callbacks use the other members
};

// All workers of a node. The id of a group decides which worker owns the node's replica of it.
class Workers {
 public:
  void add(std::unique_ptr<Worker> worker) { workers_.push_back(std::move(worker)); }
  void clear() { workers_.clear(); }
  size_t size() const { return workers_.size(); }
  Worker& at(size_t i) { return *workers_.at(i); }
  size_t index_of(GroupId group) const { return group.value() % workers_.size(); }
  Worker& owner(GroupId group) { return *workers_[index_of(group)]; }
  // Changes whenever the next write may take another way to its group than the last one (lanes.h). Thread-safe.
  uint64_t epoch() const { return epoch_.load(std::memory_order_relaxed); }
  void begin_epoch() { ++epoch_; }
  // Runs the task on the loop of the group's worker; at once if that loop is `here`.
  void on_owner(GroupId group, const env::Loop& here, env::Task task) {
    env::Loop& there = owner(group).loop();
    &there == &here ? task() : there.post(std::move(task));
  }

 private:
  std::vector<std::unique_ptr<Worker>> workers_;
  std::atomic<uint64_t> epoch_ = 1;
};

}  // namespace flux::node
