// Creates the parts of a node and connects them.
#pragma once

#include <atomic>
#include <memory>
#include <vector>

#include "net/peer_acceptor.h"
#include "node/busy_notices.h"
#include "node/catalog.h"
#include "node/control/control_machine.h"
#include "node/control/controller.h"
#include "node/control/leaders.h"
#include "node/control/user_registry.h"
#include "node/node.h"
#include "node/peer_server.h"
#include "node/replica_set.h"
#include "node/router.h"
#include "node/storage/engines.h"
#include "node/upkeep/parts.h"
#include "node/worker.h"

namespace flux::node {

class NodeImpl final : public Node {
 public:
  NodeImpl(World world, NodeOptions options);
  ~NodeImpl() override;

  Status start(const JoinTicket* ticket);

  // Node
  void withdraw(std::string_view protocol) override { options_.advertise.erase(std::string(protocol)); }
  api::KvService& kv(size_t loop) override { return *routers_.at(loop); }
  api::AdminService& admin(size_t loop) override { return *admin_services_.at(loop); }
  api::KvService& catalog(size_t loop) override { return *catalogs_.at(loop); }
  void broadcast(size_t loop, std::string_view message) override { multicast(loop, other_nodes(), message); }
  void multicast(size_t loop, std::span<const NodeId> nodes, std::string_view message) override {
    workers_.at(loop).multicast(nodes, message);
  }
  void save_snapshots(size_t loop, api::AdminDone done) override { save_from(0, loop, std::move(done)); }
  const api::SlotOwners& slot_owners() const override { return leaders_; }
  const api::ClusterMap& cluster_map() const override { return leaders_; }
  const api::UserSource& users() const override { return *users_; }
  env::Address peer_address() const override { return acceptor_->local(); }
  const Identity& identity() const override { return identity_; }
  NodeStats stats() const override;
  api::Traffic& traffic() override { return admission_->quotas().traffic; }
  void set_live_options(const NodeOptions& options) override;
  Status check_memory() const override { return admission_->check_memory(false); }
  std::shared_ptr<MemoryRoom> memory_room() const override { return admission_->room(); }
  uint64_t memory_bytes_max() const override { return admission_->memory_bytes_max(); }
  void set_memory_bytes_max(uint64_t bytes) override {
    admission_->set_memory_bytes_max(bytes);
    engines_->fit_into(bytes, options_.rocksdb_cache_bytes);
  }
  void drain(env::Task done) override;
  Status close() override;
  std::vector<NodeId> other_nodes() const override;
  void call_door(NodeId node, std::string_view request, api::CallDone done) override;
  void call_door_behind_messages(size_t loop, NodeId node, std::string_view request, api::CallDone done) override;

  // For tests.
  Workers& workers() { return workers_; }

 private:
  void save_from(size_t worker, size_t home, api::AdminDone done);
  Status open_storage();
  Status migrate(const ReplicaList& replicas);
  Status start_workers(ReplicaList replicas);
  Status start_controller();
  void start_upkeep();
  // The next five functions run on the loop of group 0.
  void on_cluster_state(const ClusterStatePtr& cluster_state);
  void replace_files_by_state();
  void tell_settings();
  void refresh_registry(const ClusterState& cluster_state);
  void report_load(const LoadReport& report);
  void stop_services();

  World world_;
  NodeOptions options_;
  bool has_caught_up_ = false;             // with the controller, since the start
  std::optional<uint64_t> told_settings_;  // the revision that World::on_settings has got
  const MonoTime started_;
  std::atomic<bool> draining_ = false;
  MemoryPressure pressure_;
  std::atomic<uint64_t> memory_peak_bytes_ = 0;  // the most that World::memory_used has returned

  // Storage
  std::unique_ptr<env::DirLock> lock_;
  Identity identity_;
  std::unique_ptr<KnownPeers> known_peers_;
  std::unique_ptr<VersionPin> pin_;
  std::unique_ptr<wal::Wal> wal_;
  std::unique_ptr<Engines> engines_;
  std::unique_ptr<SnapshotStore> snapshots_;
  std::unique_ptr<Persister> persister_;
  std::unique_ptr<DiskBudget> disk_;

  // The workers and the parts that they share
  ClusterClock clock_;
  NodeRegistry registry_;
  Index registered_members_;  // the entry of group 0's membership that the registry has followed
  Leaders leaders_{identity_.node};
  std::unique_ptr<UserRegistry> users_;
  std::unique_ptr<Admission> admission_;
  std::unique_ptr<NodeShared> shared_;
  ControlMachine control_machine_{options_.limits.control_log_bytes_max};
  Workers workers_;

  // The services that use the workers
  std::vector<std::unique_ptr<Router>> routers_;    // one per worker
  std::vector<std::unique_ptr<Catalog>> catalogs_;  // likewise
  std::unique_ptr<Controller> controller_;
  std::unique_ptr<Upgrader> upgrader_;
  std::unique_ptr<ReplicaSet> replicas_;
  UpkeepServices upkeep_;
  std::vector<std::unique_ptr<api::AdminService>> admin_services_;  // one per worker
  std::unique_ptr<PeerServer> peer_server_;
  std::unique_ptr<net::PeerAcceptor> acceptor_;
  std::unique_ptr<BusyNotices> busy_notices_;
  Lifetime lifetime_;
};

}  // namespace flux::node
