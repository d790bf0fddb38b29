// Makes a cluster serve again after it has lost a quorum for good (docs/design/0025-recovery.md). The calls block. All
// progress is stored on the survivors, so a new Recovery continues an interrupted one. Not thread-safe.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "backup/connection.h"
#include "node/control/recovery_plan.h"

namespace flux::backup {

struct RecoveryOptions {
  std::vector<env::Address> endpoints;  // HTTP ports; survivors that are not among them are found by their records
  std::set<std::string> keep;           // the names of the survivors
  std::set<GroupId> drop;               // groups without a survivor, whose keys are given up
  bool ignores_halted = false;          // a replica that has halted counts as lost
  Micros patience = Millis(60'000);     // how long the survivors may make no progress
  // A failover: the nodes of `keep` become the voters, and all standbys and readers that they hear survive, too.
  bool promotes = false;
  bool accepts_loss = false;  // a failover goes on although a verdict is not api::Verdict::kNoLoss
  // Called once, if the cluster must stay closed for so long because the old primary may still act.
  std::function<void(Micros)> on_wait = nullptr;
};

// What a recovery does with one group.
struct GroupFate {
  enum class Kind : uint8_t {
    kHasQuorum,  // it loses nothing
    kForked,
    kDropped,
    kLost,  // it has no survivor, and is not among RecoveryOptions::drop
  };
  Kind kind = Kind::kHasQuorum;
  api::Fork fork;  // kForked
};

struct RecoveryReport {
  bool has_begun = false;
  bool has_ended = false;
  // Whether a survivor has applied the controller's log. If not, there may be more nodes and groups than are listed.
  bool knows_cluster = false;
  api::TimelineId timeline;  // 0 until the recovery has begun
  std::map<GroupId, GroupFate> groups;
  std::map<NodeId, api::NodeRecord> nodes;  // survivors and lost ones
  std::set<NodeId> lost;
  std::map<std::string, uint32_t> lacks_copies;    // keyspaces that need more nodes than survive, and their replication
  ctrl::PlanId plan;                               // after the end: it copies groups to survivors; 0: none is under way
  ReplicationMode mode = ReplicationMode::kAsync;  // after the end
  bool has_standbys = false;                       // likewise
  bool has_lost_keyspaces = false;                 // group 0 has lost their creation, so all groups erase their keys
};

class Recovery {
 public:
  using Dial = std::function<std::unique_ptr<Connection>(const env::Address&)>;
  // REQUIRES: `options` has an endpoint and a survivor.
  Recovery(Dial dial, RecoveryOptions options) : dial_(std::move(dial)), options_(std::move(options)) {}

  // Finds the survivors, and tells what carry_out() would do. Changes nothing. An error if a survivor is silent or
  // hears another node, or if no recovery is needed.
  Result<RecoveryReport> examine();
  // Returns once the cluster serves. kDataLoss: the groups contradict each other, so the cluster stays closed.
  // REQUIRES: examine() was OK.
  Result<RecoveryReport> carry_out();

 private:
  Status find_survivors();
  // Adds the standbys and readers that the survivors hear. Returns whether there were any.
  bool keep_heard_learners();
  bool lacks_learner() const;
  // Replaces surveys_ and state_.
  Status survey(const node::SurveyCall& call);
  Status call(NodeId survivor, const node::RecoveryCall& request);
  Connection& any_connection() { return *connections_.begin()->second; }
  std::string name_of(NodeId node) const;

  Status check_no_other_is_heard() const;
  Status check_survivors_are_connected() const;
  Status check_options() const;
  Status check_fate(GroupId group, const GroupFate& fate) const;
  std::set<NodeId> promoted() const;
  Status check_no_needed_replica_is_halted(const RecoveryReport& found) const;
  std::map<GroupId, ConfigNum> known_groups() const;
  GroupFate fate_of(GroupId group, ConfigNum born) const;
  RecoveryReport report() const;
  bool has_ended() const;

  // Each of these does a part of the recovery. kUnavailable: it must be called again after the next survey.
  Status advance();
  Status store_fence();
  Status elect(const std::map<GroupId, ConfigNum>& groups);
  Status await_controller();
  Status await_old_primary();
  Status finish();
  Status await_service() const;

  const Dial dial_;
  const RecoveryOptions options_;
  std::set<std::string> kept_ = options_.keep;
  std::set<std::string> fenced_;       // survivors of an interrupted failover that are not heard; kept if they answer
  std::optional<MonoTime> fenced_at_;  // since then, no survivor has answered a lost node
  bool has_told_wait_ = false;
  std::map<NodeId, std::unique_ptr<Connection>> connections_;  // of the survivors
  std::vector<node::NodeSurvey> surveys_;
  ctrl::State state_;  // of the survivor that has applied the most
  node::Fence fence_;
  bool loses_keyspaces_ = false;
  bool was_torn_ = false;  // at the last survey
};

}  // namespace flux::backup
