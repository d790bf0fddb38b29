// Whole nodes for tests of one schedule. The test decides which nodes start, which are cut off, what a disk does and
// which messages between nodes are lost. Then it runs the simulation until an expected event.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "env/testing/fake_fs.h"
#include "node/node.h"
#include "node/node_impl.h"
#include "raft/message.h"
#include "server/wire/door.h"
#include "tap.h"
#include "world.h"

namespace flux::sim {

// The group that holds the data. By default these clusters have no other group for data.
inline constexpr GroupId kDataGroup{1};

inline api::Expiry in(int64_t millis) { return {.kind = api::Expiry::Kind::kIn, .millis = millis}; }

// The answer to a read, with copies of the values.
struct Seen {
  Status status;
  std::optional<std::string> value;
  std::optional<WallMillis> deadline;
};

// A request that may still be answered. If the node that was asked crashes, there will be no answer.
template <typename Reply>
using Pending = std::shared_ptr<std::optional<Reply>>;

// Decodes the message if it is a consensus message; `group` is set to its group.
std::optional<raft::Message> raft_message(const Passing& passing, GroupId& group);
// Drops all acknowledgements of entries: a leader cannot commit anything new.
Fate drop_append_results(Passing& passing);

class Nodes {
 public:
  using Adjust = std::function<void(size_t node, node::NodeOptions& options)>;
  // Starts a cluster of `founders` nodes, numbered from 0: n1 at 10.0.0.1 and so on. Returns when the cluster serves.
  Nodes(uint64_t seed, size_t founders, Adjust adjust = nullptr);
  ~Nodes();
  Nodes(const Nodes&) = delete;
  Nodes& operator=(const Nodes&) = delete;

  World& world() { return world_; }
  TappedNetwork& network() { return network_; }
  size_t size() const { return hosts_.size(); }
  uint64_t host_id(size_t i) const { return i + 1; }
  NodeId id(size_t i) { return node(i).identity().node; }
  bool up(size_t i) const { return hosts_[i]->node != nullptr; }

  Status start(size_t i, const node::JoinTicket* ticket = nullptr);
  // Cuts the power of a node. `policy` decides which data that was not synced survives.
  void crash(size_t i, const env::testing::CrashPolicy& policy = env::testing::CrashPolicy::drop_all());
  // Ends the process of a node. The page cache survives.
  void kill(size_t i);
  // Adds a host without starting it, at an address that another host may have. Returns its number.
  size_t add_host(std::string name, env::Address address);
  // The ticket of the node that was added under this name.
  node::JoinTicket ticket_for(size_t asked, const std::string& name);
  // Adds a node n<number> at 10.0.0.<number> and starts it. Returns when it takes part in group 0.
  size_t join(size_t through);

  node::Node& node(size_t i) { return *hosts_[i]->node; }
  node::Replica& replica(size_t i, GroupId id = kDataGroup);
  bool has_replica(size_t i, GroupId id = kDataGroup);
  // The cluster state of the node.
  node::ClusterStatePtr cluster_state(size_t i);
  api::GroupStatus status(size_t i, GroupId id = kDataGroup) { return replica(i, id).status(); }
  SimLoop& loop(size_t i) { return *hosts_[i]->loop; }
  env::testing::FakeFs& fs(size_t i) { return *hosts_[i]->fs; }
  // Replaces the disk of a host that is down.
  void set_disk(size_t i, std::unique_ptr<env::testing::FakeFs> fs) { hosts_[i]->fs = std::move(fs); }
  env::Address address(size_t i) const { return hosts_[i]->address; }
  // Moves a host that is down to another address.
  void set_address(size_t i, env::Address address) { hosts_[i]->address = std::move(address); }
  // The address where the node takes clients of the wire protocol.
  env::Address wire_address(size_t i) const { return {.host = hosts_[i]->address.host, .port = 7378}; }
  // The error that ended the node; OK while it runs.
  const Status& fatal(size_t i) const { return hosts_[i]->fatal; }
  // Makes all writes and syncs of the node's log take `factor` times as long, until its process ends.
  void slow_log(size_t i, int64_t factor) { hosts_[i]->log_executor->slow_down(factor); }
  // The same for its work in the background, such as snapshots.
  void slow_background(size_t i, int64_t factor) { hosts_[i]->background->slow_down(factor); }
  void slow_side_thread(size_t i, int64_t factor) { hosts_[i]->side->slow_down(factor); }
  // Whether the node works in the background at this moment, and not on its loop.
  bool in_background(size_t i) const { return hosts_[i]->background->is_working(); }
  // Sets the offset of the node's wall clock in milliseconds. It is kept over restarts.
  void set_wall_offset(size_t i, int64_t millis);
  // A hash of the whole state of the state machine.
  uint64_t hash(size_t i, GroupId id = kDataGroup) { return replica(i, id).engine().state_hash().value(); }
  Index applied(size_t i, GroupId id = kDataGroup) { return replica(i, id).state_machine().applied().index; }
  // The names of the snapshot files, oldest first.
  std::vector<std::string> snapshots(size_t i, GroupId id = kDataGroup);
  static std::string snapshot_dir(GroupId id = kDataGroup);

  // --- Running the simulation. These fail the test if the expected event does not occur. -----------------------------
  bool until(const std::function<bool()>& done, Micros at_most = Millis(30'000));
  void pass(Micros time);
  // Sets a function to call after every event.
  void watch(std::function<void()> watcher) { watcher_ = std::move(watcher); }
  // The node that leads the group in the highest term; SIZE_MAX if there is none.
  size_t leader(GroupId id = kDataGroup);
  size_t wait_leader(GroupId id = kDataGroup);
  void make_leader(size_t i, GroupId id = kDataGroup);
  // Whether all running replicas have applied the same index, and everything that is committed.
  bool converged(GroupId id = kDataGroup);
  void settle(GroupId id = kDataGroup);

  void isolate(size_t i);
  void heal() { world_.heal(); }

  // --- Requests ------------------------------------------------------------------------------------------------------
  Pending<api::WriteReply> begin_write(size_t through, const std::vector<api::Command>& commands,
                                       api::SessionRef session = {});
  Pending<api::WriteReply> begin_request(size_t through, const api::WriteRequest& request);
  Pending<Seen> begin_get(size_t through, std::string_view key,
                          api::Consistency consistency = api::Consistency::kLinearizable);
  api::WriteReply write(size_t through, const std::vector<api::Command>& commands, api::SessionRef session = {});
  // Sends `count` requests, of which up to `at_once` are under way at any time. `begin` sends one and returns a
  // function that tells whether it is answered.
  using Answered = std::function<bool()>;
  void send_all(size_t count, size_t at_once, const std::function<Answered(size_t number)>& begin);
  // Writes a value; returns the status.
  Status put(size_t through, std::string_view key, std::string_view value, api::Expiry expiry = {});
  Seen get(size_t through, std::string_view key, api::Consistency consistency = api::Consistency::kLinearizable);
  Pending<api::ClusterReply> begin_change(size_t through, const api::ClusterRequest& request);
  api::ClusterReply change(size_t through, const api::ClusterRequest& request);
  // The state of a plan, as the node knows it.
  std::optional<ctrl::PlanState> plan_state(size_t through, uint64_t plan);
  void wait_plan_done(size_t through, uint64_t plan, Micros at_most = Millis(60'000));
  // Runs a task as a turn of a node, and waits until it has run.
  void in_turn(size_t i, env::Task task);

 private:
  struct Host {
    std::string name;
    env::Address address;
    std::unique_ptr<env::testing::FakeFs> fs = std::make_unique<env::testing::FakeFs>();
    std::unique_ptr<SimLoop> loop;
    std::unique_ptr<SimExecutor> log_executor;
    std::unique_ptr<SimExecutor> log_staging;
    std::unique_ptr<SimExecutor> housekeeping;
    std::unique_ptr<SimExecutor> background;
    std::unique_ptr<SimExecutor> scripts;
    std::unique_ptr<SimExecutor> side;
    std::unique_ptr<node::Node> node;
    std::unique_ptr<server::wire::Door> wire;
    Status fatal;
    Clock clock;
  };
  node::NodeOptions options_of(size_t i) const;
  void end_process(size_t i);
  // Whether the node knows the cluster's groups and serves its replicas of them.
  bool is_founded(size_t i);

  World world_;
  TappedNetwork network_{world_.network()};
  const size_t founders_;
  const Adjust adjust_;
  std::function<void()> watcher_;
  std::vector<std::unique_ptr<Host>> hosts_;
};

}  // namespace flux::sim
