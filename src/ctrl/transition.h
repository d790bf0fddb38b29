// The execution of one command. A handler first checks the command, then changes the draft of the next configuration
// and the rest of the state. Internal to apply().
#pragma once

#include <fmt/core.h>

#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "ctrl/apply.h"
#include "ctrl/balance.h"
#include "ctrl/placement.h"

namespace flux::ctrl {

template <typename... Args>
Status refuse(ErrorCode code, fmt::format_string<Args...> format, Args&&... args) {
  return {code, fmt::format(format, std::forward<Args>(args)...)};
}

class Transition {
 public:
  Transition(State& state, ClusterVersion rules) : state_(state), rules_(rules) {}

  // The version under which the command was logged. A replay must decide as that version did, even where it was wrong.
  ClusterVersion rules() const { return rules_; }
  size_t groups_max() const { return rules_ < kVersion3 ? kGroupsOfVersion2 : kGroupsMax; }

  // Handlers may change everything but the history directly, and only after the last check that can refuse the command.
  State& state() { return state_; }
  const State& state() const { return state_; }
  const Config& config() const { return draft_ ? *draft_ : state_.config(); }
  // The next configuration; the first call begins it. If the handler refuses the command later, the draft is dropped.
  Config& draft();
  // The same for the topology. Its draft also begins the next configuration, so that clients fetch it.
  const api::Topology& topology() const { return topology_ ? *topology_ : state_.topology; }
  api::Topology& draft_topology();
  // The number of the draft, whether or not it has begun.
  ConfigNum next_num() const { return state_.config().num + 1; }

  // kUnavailable if the group has not settled the last change of its shards.
  Status check_settled(GroupId group) const;
  // OK if no open step of a plan meets the condition; otherwise an error that names the plan. A rebalance gives way:
  // its steps that have not begun are undone once the command is accepted; for one that has begun the sender must wait
  // (kUnavailable).
  template <typename Condition>
  Status check_unplanned(std::string_view what, Condition condition) {
    for (auto& [id, plan] : state_.plans) {
      if (!plan.active()) continue;
      for (Step& step : plan.steps) {
        if (!State::is_open(plan, step) || !condition(step)) continue;
        FLUX_RETURN_IF_ERROR(check_gives_way(plan, step, what));
        giving_way_.push_back({.plan = id, .step = static_cast<size_t>(&step - plan.steps.data())});
      }
    }
    return {};
  }
  // kPrecondition while a switchover is under way: it has decided the members of all groups.
  Status check_no_switchover() const;
  // kPrecondition if the mode needs standbys, and would have none without this node.
  Status check_is_spare(NodeId node) const;
  // Notes that the group's shards change in the draft. REQUIRES: the group is settled, or is created in the draft.
  void changes(GroupId group);

  // Changes nodes or groups, mostly without a copy of the configuration. Unless draft() was called before, the command
  // cannot be refused afterwards, and nothing but the steps of active plans may change.
  void conclude_with(ConfigDelta change);
  // Lets a new group serve. Nothing but the steps of active plans may change afterwards.
  void mark_serving(GroupId id);

  // Begins a plan. A plan without steps is done at once. REQUIRES: check_room_for_plan() is OK.
  Status check_room_for_plan() const;
  PlanId begin(PlanKind kind, const std::vector<Task>& tasks, std::set<GroupId> groups = {}, NodeId node = kNobody);
  // Ends the plan if all of its steps are final, with the consequences of its kind. Call it after a step has changed.
  void advance(Plan& plan);

  // The node that could take a replica of the group instead of a lost destination; kNobody if there is none.
  NodeId other_destination(GroupId group);
  // Ends the step as undone. If its plan may choose another destination, a new step with one follows.
  void undo(Plan& plan, size_t step);
  // Ends the wait for destinations that are lost. A rebalance gives such a step up. Other plans choose another
  // destination if there is one, except for a replacement, whose destination was named by the operator.
  void leave_lost_destinations();

  // Removes the node from the configuration, except for its id. REQUIRES: no group has a replica on it.
  void remove(NodeId node);

  // Creates groups, also during a switchover.
  Status join(const Join& command);
  // Returns the changes that take the votes and learners of `node` away. `by` takes its votes where it can.
  Result<std::vector<Task>> replacements(NodeId node, NodeId by);
  // Exchanges the roles, once all steps of a switchover are ready. Then it cannot be cancelled.
  void switch_if_ready(Plan& plan);

  // Adds a timeline, and forgets the oldest one if there are too many.
  void begin_timeline(api::Timeline timeline);

  // Makes the draft, if there is one, the newest configuration.
  void commit();

  PlanId begun;
  NodeId added;    // AddNode: the id of the new node
  GroupId joined;  // Join: the last of the new groups
  std::string note;

 private:
  Status check_gives_way(const Plan& plan, const Step& step, std::string_view what) const;
  void give_way();
  void finish(Plan& plan);
  // Ends the open changes of members of a group that is gone: no node has a replica of it any more.
  void release_members(GroupId gone);
  void forget_oldest_plans();
  // Forgets the comparisons of groups that are gone, and the answers of nodes that have no replica any more.
  void forget_stale_scrubs();
  // Forgets the indexes of all comparisons, because a recovery may have shortened the logs.
  void renew_scrubs();
  // Chooses the standbys of each group, and leaders in the preferred regions.
  void follow_topology();

  const Config& planned();

  State& state_;
  const ClusterVersion rules_;
  std::optional<Config> draft_;
  std::optional<api::Topology> topology_;
  std::optional<Config> planned_;  // the configuration with all planned replicas added, see planned()
  struct Place {
    PlanId plan;
    size_t step = 0;
  };
  std::vector<Place> giving_way_;
};

// For a plan that was just cancelled: takes back the role and the copies that a change of members has asked for.
void take_back_member_change(Transition& transition, const Plan& plan);

// One handler per command, ordered by subject.
Status on(Transition& transition, const Join& command);
Status on(Transition& transition, const Leave& command);
Status on(Transition& transition, const Settled& command);
Status on(Transition& transition, const ReportGroup& command);
Status on(Transition& transition, const Split& command);
Status on(Transition& transition, const Merge& command);
Status on(Transition& transition, const CreateKeyspace& command);
Status on(Transition& transition, const DropKeyspace& command);
Status on(Transition& transition, const SetFeed& command);
Status on(Transition& transition, const SetEviction& command);
Status on(Transition& transition, const CreateIndex& command);
Status on(Transition& transition, const DropIndex& command);
Status on(Transition& transition, const ConfirmIndex& command);
Status on(Transition& transition, const SetReplication& command);
Status on(Transition& transition, const AddNode& command);
Status on(Transition& transition, const AnnounceNode& command);
Status on(Transition& transition, const ReportSilent& command);
Status on(Transition& transition, const DrainNode& command);
Status on(Transition& transition, const UndrainNode& command);
Status on(Transition& transition, const SetQuota& command);
Status on(Transition& transition, const api::SettingChange& command);
Status on(Transition& transition, const RemoveNode& command);
Status on(Transition& transition, const ReplaceNode& command);
Status on(Transition& transition, const RenewNode& command);
Status on(Transition& transition, const Move& command);
Status on(Transition& transition, const Rebalance& command);
Status on(Transition& transition, const SetBalance& command);
Status on(Transition& transition, const SetLimits& command);
Status on(Transition& transition, const SetGroups& command);
Status on(Transition& transition, const ControlPlan& command);
Status on(Transition& transition, const ReportProgress& command);
Status on(Transition& transition, const HandOver& command);
Status on(Transition& transition, const ChangeUsers& command);
Status on(Transition& transition, const SetVersion& command);
Status on(Transition& transition, const BeginTimeline& command);
Status on(Transition& transition, const ReportBackup& command);
Status on(Transition& transition, const ForgetBackups& command);
Status on(Transition& transition, const NoteRestore& command);
Status on(Transition& transition, const EndRestore& command);
Status on(Transition& transition, const NoteImport& command);
Status on(Transition& transition, const EndImport& command);
Status on(Transition& transition, const Recover& command);
Status on(Transition& transition, const RecoverBehindGroups& command);
Status on(Transition& transition, const SetScrub& command);
Status on(Transition& transition, const RequestScrub& command);
Status on(Transition& transition, const ReportScrub& command);
Status on(Transition& transition, const TrustReplica& command);
Status on(Transition& transition, const ReportRepair& command);
Status on(Transition& transition, const AddNodeAs& command);
Status on(Transition& transition, const SetRole& command);
Status on(Transition& transition, const AnnounceSite& command);
Status on(Transition& transition, const SetMode& command);
Status on(Transition& transition, const SetStandbyCopies& command);
Status on(Transition& transition, const PreferLeaders& command);
Status on(Transition& transition, const Promote& command);
Status on(Transition& transition, const StartMember& command);
Status on(Transition& transition, const PromoteMember& command);
Status on(Transition& transition, const RemoveMember& command);
Status on(Transition& transition, const ChooseLeader& command);

}  // namespace flux::ctrl
