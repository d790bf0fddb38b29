// The nodes of a simulated cluster, each on a host with a disk, a clock and a RESP door.
#pragma once

#include <algorithm>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "env/testing/fake_fs.h"
#include "invariants.h"
#include "node/control/cluster_state.h"
#include "node/join.h"
#include "node/node.h"
#include "server/resp/door.h"
#include "tap.h"
#include "world.h"

namespace flux::sim {

// The name of the range keyspace, if the seed has one.
inline constexpr std::string_view kOrdered = "ordered";

// The options that a seed draws for the cluster, in addition to its faults.
struct Knobs {
  size_t size = 3;
  node::NodeOptions node;  // names and addresses are added for each node
  int64_t drift_ppm_max = 0;
  double chop = 0;
  Micros write_max = Micros(200);
  Micros sync_max = Micros(2000);
  Micros background_max = Micros(20'000);
  uint64_t scrub_every_ms = 0;  // 0: the default, which no run reaches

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
  // Called when a node cannot go on: ends its process. Reports a problem unless a failure was expected.
  void failed(size_t i, const Status& why);

  node::Node& node(size_t i) { return *hosts_[i]->node; }
  // Objects that live in the process of a node and end with it, or before.
  void add_guest(size_t i, std::shared_ptr<void> guest) { hosts_[i]->guests.push_back(std::move(guest)); }
  void end_guest(const void* guest);
  SimLoop& loop(size_t i) { return *hosts_[i]->loop; }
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
  static env::Address peer_address(size_t i);
  static env::Address resp_address(size_t i);
  const Knobs& knobs() const { return knobs_; }

  // The status of all replicas on a running node.
  std::vector<api::GroupStatus> groups(size_t i);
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

 private:
  struct Host {
    std::unique_ptr<env::testing::FakeFs> fs = std::make_unique<env::testing::FakeFs>();
    std::deque<std::unique_ptr<env::testing::FakeFs>> images;
    Clock clock;
    NodeId id;
    bool retired = false;
    bool damaged = false;
    int failures = 0;     // failures that are expected
    bool ending = false;  // a kill() is scheduled
    std::unique_ptr<SimLoop> loop;
    std::unique_ptr<SimExecutor> log_executor;
    std::unique_ptr<SimExecutor> housekeeping;
    std::unique_ptr<SimExecutor> background;
    std::unique_ptr<SimExecutor> scripts;
    std::unique_ptr<node::Node> node;
    std::unique_ptr<server::resp::Door> door;
    std::shared_ptr<void> asking;  // the request to join, if it is under way
    std::vector<std::shared_ptr<void>> guests;
  };
  node::NodeOptions options_of(size_t i) const;
  void launch(size_t i, const node::JoinTicket* ticket);
  bool converged(GroupId id);
  bool goes_on(GroupId id, std::map<GroupId, Mark>& marks);
  bool settled_shards(size_t i, GroupId id);
  // Sets the time between scrubs, and reports replicas that differ. Runs at intervals.
  void watch_scrubs();
  void make_process(size_t i);
  void end_process(size_t i);

  World& world_;
  TappedNetwork network_{world_.network()};
  const Knobs knobs_;
  Invariants& invariants_;
  std::vector<std::unique_ptr<Host>> hosts_;
  bool keep_images_ = false;
  bool keep_sectors_ = false;
  std::string problem_;
};

}  // namespace flux::sim
