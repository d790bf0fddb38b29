// Changes the members of a group as the controller's plans require, while this node leads the group, and reports the
// members to the controller.
//
// A new member is a learner until it has the log. Then one joint change makes it a voter and removes the member that it
// replaces. So a group of three never needs three of four votes, and survives the loss of one node at any time.
//
// Owned by the group's worker; not thread-safe.
#pragma once

#include <map>
#include <memory>
#include <vector>

#include "base/lifetime.h"
#include "node/control/group_actions.h"
#include "node/control/reconciler_host.h"
#include "node/control/trouble.h"

namespace flux::node {

// Whether a group could commit without this voter. It can if enough of the other voters have answered the leader
// recently and not before `heard_since`, and have its log up to `must_have`. `joins` is the node that becomes a voter
// in the same change; kNobody: none.
bool can_do_without(const Replica& leader, NodeId voter, MonoTime now, NodeId joins = kNobody, Index must_have = {},
                    MonoTime heard_since = {});

class MemberChanger {
 public:
  MemberChanger(ReconcilerHost& host, Replica& replica, GroupActions& actions)
      : host_(host), replica_(replica), actions_(actions) {}

  // REQUIRES: actions.leads(). `known`: the group as the controller knows it.
  void reconcile(const ctrl::Group& known);
  // Changes the commit rule by force, if an operator has asked for it. REQUIRES: the replica leads.
  void follow_force();
  // Call this when the node does not lead the group.
  void stop();

  void snapshot_sent(NodeId to, uint64_t bytes, uint64_t bytes_total);
  void snapshot_failed(NodeId to, const Status& why);

 private:
  void report_members(const ctrl::Group& known);
  void change_members();
  void change_replica(const ctrl::ChangeMembers& wanted);
  void undo_change(const ctrl::UndoMembers& action);
  void propose(std::vector<raft::ConfigStep> steps);
  void propose_change(raft::ConfigChange change);
  // Returns whether the group has work for its standbys, which comes before all other changes.
  bool follow_topology();
  // Transfers the leadership to another node, which then removes this one.
  void leave_to_next_leader();
  // Finds out whether a new member, which is still a learner, gets the log.
  void watch_learner(NodeId node);
  // Whether the last change of members has yet to be committed.
  bool is_changing() const;
  // Makes `wanted` the step that this node works on.
  void begin(const ctrl::ChangeMembers& wanted);
  // Records that the step cannot go on, or that it goes on.
  void blocked(std::string cause);
  void goes_on();
  // Reports the reason why the step cannot go on, if the controller has another one.
  void report_reason();
  // Returns the step of the plan, as in the cluster state. Null if the plan is gone.
  const ctrl::Step* step_of(const ctrl::ChangeMembers& wanted) const;
  ctrl::ReportProgress progress_of(const ctrl::ChangeMembers& wanted) const;
  void report_progress(const ctrl::ChangeMembers& wanted);

  ReconcilerHost& host_;
  Replica& replica_;
  GroupActions& actions_;
  bool changing_ = false;  // a change of members is in progress, or a transfer that must come first
  struct Sent {
    uint64_t bytes = 0;
    uint64_t bytes_total = 0;
    Status failure;            // why the last attempt failed; OK after more was sent than that attempt could send
    uint64_t failed_at = 0;    // the bytes that it had sent
    uint64_t begun_again = 0;  // snapshots after the first one
  };
  std::map<NodeId, Sent> sent_;  // snapshots, by the node that receives them
  MonoTime report_not_before_;
  MonoTime leave_not_before_;
  ctrl::ChangeMembers current_;    // the step that this node works on, or worked on last
  MonoTime begun_at_;              // when this node took up that step
  Trouble trouble_;                // of that step
  uint64_t missing_ = UINT64_MAX;  // the fewest entries that its learner has lacked so far
  Lifetime lifetime_;
};

}  // namespace flux::node
