// The controller on this node. Its state machine runs on the log of group 0.
//
// Every node makes a ClusterState from the log of group 0, and announces itself to the controller. The node that leads
// group 0 also proposes the commands that follow from the state: they bootstrap the cluster, hand shards over and
// balance. And it changes the members of group 0. The next leader finds the same work in the state.
//
// Owned by the loop of group 0's worker; not thread-safe.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "base/lifetime.h"
#include "ctrl/command.h"
#include "node/control/cluster_state.h"
#include "node/control/control_machine.h"
#include "node/control/options.h"
#include "node/control/shard_load.h"
#include "node/replica/replica.h"
#include "node/storage/identity.h"
#include "node/storage/version_pin.h"

namespace flux::node {

class Controller {
 public:
  // `peer_address`: the address at which other nodes reach this one. `published` is called with each new cluster state.
  Controller(const Identity& identity, const KnownPeers& known_peers, VersionPin& pin, const ControlOptions& options,
             std::string peer_address, env::Loop& loop, Replica& replica, ControlMachine& machine,
             std::function<void(ClusterStatePtr)> published);
  ~Controller();
  Controller(const Controller&) = delete;
  Controller& operator=(const Controller&) = delete;

  // Publishes the first cluster state, and starts the timer. `has_data`: the node has replicas of other groups.
  void start(bool has_data);
  // Call this when the replica of group 0 has applied entries or changed its role.
  void on_changed();

  // Proposes a command to the controller, from any node. An error in the outcome is the controller's refusal, or says
  // that the controller could not be reached, or that the outcome is unknown.
  using Submitted = absl::AnyInvocable<void(ctrl::Outcome)>;
  void submit(const ctrl::Command& command, Submitted done);
  // As submit(), but answers only when this node's cluster state shows the effect. So a client that asks this node next
  // sees the effect. If that takes longer than request_timeout, answers anyway; the command has taken effect.
  void submit_and_see(const ctrl::Command& command, Submitted done);
  // Calls `done` once the published cluster state has every command that was committed before this call.
  void catch_up(api::AdminDone done);

  const ClusterStatePtr& cluster_state() const { return cluster_state_; }
  const ctrl::State& state() const { return machine_.state(); }
  // Takes a load report from the leader of a group. Ignored unless this node leads group 0.
  void on_load(const LoadReport& report);
  // Call this before the node stops: it no longer announces itself.
  void be_quiet() { quiet_ = true; }

 private:
  // `at`: the command's index in the log of group 0.
  using Placed = absl::AnyInvocable<void(ctrl::Outcome, Index at)>;
  void propose(const ctrl::Command& command, Placed done);
  void publish();
  void answer_seen();
  void on_tick();
  void announce();
  // Returns the next command that tells the controller about this node, if any.
  std::optional<ctrl::CommandBody> next_announcement() const;

  // --- While this node leads group 0
  void lead();
  // Returns the next command that the state requires, if any.
  std::optional<ctrl::CommandBody> next_command();
  std::optional<ctrl::CommandBody> next_advice();
  std::optional<ctrl::CommandBody> bootstrap() const;
  void forget_loads();
  void note_who_is_heard();
  bool may_hand_over();
  ctrl::ReportSilent who_is_silent();
  std::optional<raft::ConfigStep> next_member_change() const;
  void change_members();
  void change_config(raft::ConfigChange change);
  void transfer(NodeId target);
  void move_to_preferred_region();

  const Identity& identity_;
  const KnownPeers& known_peers_;
  VersionPin& pin_;
  const ControlOptions& options_;
  const std::string peer_address_;
  env::Loop& loop_;
  Replica& replica_;
  ControlMachine& machine_;
  const std::function<void(ClusterStatePtr)> published_;
  ClusterStatePtr cluster_state_ = std::make_shared<const ClusterState>();

  struct Unseen {
    MonoTime until;
    ctrl::Outcome outcome;
    Submitted done;
  };
  std::multimap<Index, Unseen> unseen_;  // answers of submit_and_see(), by the command's index
  bool submitting_ = false;              // a command of lead() is under way
  bool changing_ = false;                // a change of group 0's members is under way
  bool has_news_ = false;                // the state has changed since it was published
  bool announcing_ = false;
  bool quiet_ = false;
  bool has_data_ = false;
  MonoTime refused_until_;        // pause after a refusal
  MonoTime transfer_not_before_;  // after one that has failed, or went to a preferred region
  Index hand_over_after_;         // the next hand-over waits until the standbys have the log up to here; 0: none waits

  std::map<NodeId, MonoTime> leaving_;  // members that should be removed, and since when
  std::map<NodeId, MonoTime> heard_;    // when each node was last heard from; at first, when this node began to lead
  std::map<NodeId, MonoTime> silent_since_;  // silent nodes, and since when this leader has noticed

  // Balancing by load. The loads are dropped at every new configuration, because shards may have moved or been split.
  std::map<ShardId, ctrl::ShardReport> loads_;
  std::map<ShardId, GroupId> owners_;  // in the newest configuration; empty: not looked up yet
  std::deque<ctrl::Command> advice_;
  MonoTime advice_not_before_;

  env::TimerId timer_;
  Lifetime lifetime_;
};

}  // namespace flux::node
