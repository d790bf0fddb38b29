// The nodes of a simulated cluster, each on a host with a disk, a clock and doors.
#pragma once

#include <algorithm>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "doors.h"
#include "env/testing/fake_fs.h"
#include "flushes.h"
#include "invariants.h"
#include "node/control/cluster_state.h"
#include "node/join.h"
#include "node/node.h"
#include "tap.h"
#include "world.h"

namespace flux::sim {

// The name of the range keyspace, if the seed has one.
inline constexpr std::string_view kOrdered = "ordered";

// The options that a seed draws for the cluster, in addition to its faults.
struct Knobs {
  size_t size = 3;
  size_t workers = 1;      // of each node
  node::NodeOptions node;  // names and addresses are added for each node
  int64_t drift_ppm_max = 0;
  double chop = 0;
  Micros write_max = Micros(200);
  Micros sync_max = Micros(2000);
  Micros background_max = Micros(20'000);
  Micros step_time{0};         // see SimLoop
  size_t layered_every = 0;    // the engine is rocksdb on every host, on every second one, ...; 0: on none
  size_t regions = 0;          // the hosts are in them in turn
  bool has_all_doors = false;  // also HTTP and gRPC
  bool has_gateway = false;
  bool has_etcd = false;      // a door for etcd's API
  bool has_settings = false;  // the nodes follow those of the cluster

  static Knobs draw(Rng rng);
};

class Cluster {
 public:
  // The number of hosts in use at a time, and the number of hosts in a run. A retired host is never used again.
  static constexpr size_t kMembersMax = 9;
  static constexpr size_t kHostsMax = 40;

  Cluster(World& world, Knobs knobs, Invariants& invariants);
  ~Cluster();

  size_t hosts() const { return hosts_.size(); }
  bool up(size_t i) const { return hosts_[i]->node != nullptr; }
  // Whether the host was removed from the cluster. It is never started again.
  bool retired(size_t i) const { return hosts_[i]->retired; }
  size_t count_up() const;
  size_t count_in_use() const;
  void start(size_t i);
  // Cuts the power. `policy` decides which data that was not synced survives. Other hosts are not notified.
  void power_cut(size_t i, const env::testing::CrashPolicy& policy);
  // Ends the process. The page cache survives, and the system closes the connections.
  void kill(size_t i);
  // Adds a host with an empty disk. Its node must be added to the cluster before it can join.
  size_t add_host();
  // Asks the other nodes for an identity, then starts. Tries again until the node runs or is retired.
  void join(size_t i);
  void retire(size_t i);
  // The disk of the host is about to fail. Until forgive(), its node may stop or fail to start.
  void expect_failure(size_t i) { ++hosts_[i]->failures; }
  void forgive(size_t i) { hosts_[i]->failures = std::max(0, hosts_[i]->failures - 1); }
  bool may_fail(size_t i) const { return hosts_[i]->failures > 0; }
  // The disk of the host no longer holds what its node has written. The node may halt at any time, until it is retired.
  void damage(size_t i);
  bool damaged(size_t i) const { return hosts_[i]->damaged; }
  // From its next start on, the host runs the newest release. Founders begin with that of Knobs::node.
  void upgrade(size_t i) { hosts_[i]->is_upgraded = true; }
  bool is_upgraded(size_t i) const { return hosts_[i]->is_upgraded; }
  // Called when a node cannot go on: ends its process. Reports a problem unless a failure was expected.
  void failed(size_t i, const Status& why);

  node::Node& node(size_t i) { return *hosts_[i]->node; }
  const ByteBudget& waiting_bytes(size_t i) const { return hosts_[i]->waiting_bytes; }
  Doors& doors(size_t i) { return *hosts_[i]->doors; }
  // The stored settings that the node has told its process; nullopt: none since its start.
  const std::optional<api::StoredSettings>& settings(size_t i) const { return hosts_[i]->settings; }
  // Objects that live in the process of a node and end with it, or before.
  void add_guest(size_t i, std::shared_ptr<void> guest) { hosts_[i]->guests.push_back(std::move(guest)); }
  void end_guest(const void* guest);
  // The loop of the first worker.
  SimLoop& loop(size_t i) { return *hosts_[i]->loop; }
  std::vector<SimLoop*> loops(size_t i);
  env::testing::FakeFs& fs(size_t i) { return *hosts_[i]->fs; }
  // From now on, keeps images of the disks as they were before the latest starts, and replaced sectors.
  void watch_disks(bool images, bool sectors);
  // Images of the disk before earlier starts, oldest first.
  const std::deque<std::unique_ptr<env::testing::FakeFs>>& images(size_t i) const { return hosts_[i]->images; }
  // REQUIRES: the host is down.
  void set_disk(size_t i, std::unique_ptr<env::testing::FakeFs> fs);
  void swap_disks(size_t i, size_t j) { std::swap(hosts_[i]->fs, hosts_[j]->fs); }
  // The network between the nodes.
  TappedNetwork& network() { return network_; }
  Clock& clock(size_t i) { return hosts_[i]->clock; }
  void slow_disk(size_t i, int64_t factor);
  // The time at which the disk will have done everything requested so far.
  MonoTime disk_done_at(size_t i) const;
  // Whether the cluster has created its first groups and its first keyspace.
  bool founded();
  static uint64_t host_id(size_t i) { return i + 1; }
  std::optional<size_t> host_of(NodeId node) const;
  NodeId node_id(size_t i) const { return hosts_[i]->id; }
  static std::string name_of(size_t i) { return fmt::format("n{}", i + 1); }
  // The number that the gateway has in the place of a host.
  static constexpr size_t kGateway = 99;
  // The address at which a RESP client reaches a host, directly or by way of the gateway.
  env::Address draw_door(size_t i);
  // Whether the node runs, and belongs to the group. A host that was removed while it was down may not know about it.
  bool is_member(size_t i, GroupId id = kControlGroup);
  std::vector<size_t> members();
  Invariants& invariants() { return invariants_; }
  const Knobs& knobs() const { return knobs_; }
  // Adds so many bytes to the memory that the node measures.
  void set_filled_memory(size_t i, uint64_t bytes) { hosts_[i]->filled_memory = bytes; }

  // The status of all replicas on a running node.
  std::vector<api::GroupStatus> groups(size_t i);
  // Null if the node is down, or has no replica of the group.
  node::Replica* replica(size_t i, GroupId id);
  // The status of one replica; nullopt if the node has none of the group.
  std::optional<api::GroupStatus> group(size_t i, GroupId id);
  // The cluster state of a running node.
  node::ClusterStatePtr cluster_state(size_t i);
  // The running node that leads the group in the highest term.
  std::optional<size_t> leader(GroupId id);
  // The controller's group, then all groups that hold shards, by the newest configuration that a running node has.
  std::vector<GroupId> all_groups();
  // Whether, in every group, all members have applied the same index and everything in the log is committed, and no
  // shard is moving.
  bool converged();
  // The end of a group's log, in the term of its leader.
  struct Mark {
    Term term;
    Index last;
  };
  // Whether, in every group, the running members know the leader and have applied everything that its log held at the
  // first call. Pass an empty `marks` first, then the same one in each call of a wait.
  bool goes_on(std::map<GroupId, Mark>& marks);
  // The first problem that no fault explains; empty if there is none.
  const std::string& problem() const { return problem_; }
  void report(std::string problem);
  // The same for what clients have seen, and a loss of acknowledged writes would explain.
  void report_anomaly(std::string problem) { may_have_lost_ ? void() : report(std::move(problem)); }
  // An operator has accepted such a loss.
  void accept_loss() { may_have_lost_ = true; }
  bool may_have_lost() const { return may_have_lost_; }
  // From now on no more is lost.
  void end_loss() { end_of_loss_ = world_.now(); }
  std::optional<MonoTime> end_of_loss() const { return end_of_loss_; }
  bool may_be_lost(MonoTime sent) const { return may_have_lost_ && (!end_of_loss_ || sent < *end_of_loss_); }
  Flushes& flushes() { return flushes_; }
  // The replicas of all nodes, for people to read.
  std::string describe();

 private:
  struct Host {
    ByteBudget waiting_bytes{waiting_budget(256_MiB)};  // requests in the node outlive the doors
    std::unique_ptr<env::testing::FakeFs> fs = std::make_unique<env::testing::FakeFs>();
    std::deque<std::unique_ptr<env::testing::FakeFs>> images;
    Clock clock;
    NodeId id;
    uint64_t filled_memory = 0;
    bool retired = false;
    bool damaged = false;
    bool is_upgraded = false;
    int failures = 0;     // failures that are expected
    bool ending = false;  // a kill() is scheduled
    std::unique_ptr<SimLoop> loop;
    std::vector<std::unique_ptr<SimLoop>> other_loops;
    std::unique_ptr<SimExecutor> log_executor;
    std::unique_ptr<SimExecutor> log_staging;
    std::unique_ptr<SimExecutor> housekeeping;
    std::unique_ptr<SimExecutor> background;
    std::unique_ptr<SimExecutor> scripts;
    std::unique_ptr<SimExecutor> side;
    std::unique_ptr<node::Node> node;
    std::unique_ptr<Doors> doors;
    std::optional<api::StoredSettings> settings;
    std::shared_ptr<void> asking;  // the request to join, if it is under way
    std::vector<std::shared_ptr<void>> guests;
  };
  node::NodeOptions options_of(size_t i) const;
  void launch(size_t i, const node::JoinTicket* ticket);
  bool converged(GroupId id);
  bool goes_on(GroupId id, std::map<GroupId, Mark>& marks);
  bool settled_shards(size_t i, GroupId id);
  void make_process(size_t i);
  void end_process(size_t i);

  World& world_;
  TappedNetwork network_{world_.network()};
  const Knobs knobs_;
  Invariants& invariants_;
  std::vector<std::unique_ptr<Host>> hosts_;
  bool keep_images_ = false;
  bool keep_sectors_ = false;
  bool may_have_lost_ = false;
  std::optional<MonoTime> end_of_loss_;
  Flushes flushes_;
  std::string problem_;
};

}  // namespace flux::sim
