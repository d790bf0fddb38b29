#include "backup/recover.h"

#include <fmt/format.h>

#include <algorithm>
#include <deque>

#include "base/probe.h"

namespace flux::backup {
namespace {

using node::NodeSurvey;
using node::ReplicaSurvey;
using node::SurvivingReplicas;
using Kind = GroupFate::Kind;

constexpr Micros kPause = Millis(25);
// Survivors that have just started need this long to connect, and to elect leaders.
constexpr Micros kStartWait = Millis(5'000);
// A standby that has just started is heard within this time. One that is left out must be added again.
constexpr Micros kLearnerWait = Millis(1'500);

Status not_yet(std::string why) { return {ErrorCode::kUnavailable, std::move(why)}; }

Result<NodeSurvey> ask_survey(Connection& connection, const node::SurveyCall& call) {
  return connection.ask<NodeSurvey>(api::Tool::kRecovery, node::RecoveryCall(call));
}

const ReplicaSurvey* controller_of(const NodeSurvey& survey) {
  const auto found = survey.replicas.find(kControlGroup);
  return found == survey.replicas.end() || !found->second.runs ? nullptr : &found->second;
}

Index applied_by_controller(const NodeSurvey& survey) {
  return controller_of(survey) != nullptr ? controller_of(survey)->applied : Index();
}

// Changes while a survivor catches up with a log.
uint64_t progress_of(const std::vector<NodeSurvey>& surveys) {
  uint64_t sum = 0;
  for (const NodeSurvey& survey : surveys) {
    for (const auto& [id, replica] : survey.replicas) sum += replica.is_leading ? 0 : replica.applied.value();
  }
  return sum;
}

node::ForceCall force_call(const std::vector<NodeSurvey>& surveys, api::TimelineId fence, const api::Fork& fork,
                           const SurvivingReplicas& replicas) {
  node::ForceCall call{.fence = fence, .group = fork.group, .above = {}, .learners = {}};
  for (const NodeSurvey& survey : surveys) {
    const auto found = survey.replicas.find(fork.group);
    if (found != survey.replicas.end()) call.above = std::max(call.above, found->second.term);
    if (found == survey.replicas.end() || found->second.runs) call.learners.insert(survey.id);
  }
  // A standby may have left in the lost part of the log. Without its replica, it would keep the group from committing.
  if (const std::vector<node::MembershipSurvey>& kept = replicas.at(fork.node)->possible; !kept.empty()) {
    std::erase_if(call.learners,
                  [&](NodeId id) { return kept.back().rule.standbys.contains(id) && !replicas.contains(id); });
  }
  return call;
}

ctrl::ReportGroup members_among(const std::set<NodeId>& survivors, GroupId group, const ReplicaSurvey& leader) {
  ctrl::ReportGroup report{.group = group, .entry = leader.membership_index, .voters = {}, .learners = {}};
  for (const NodeId id : survivors) {
    if (leader.voters.contains(id)) report.voters.insert(id);
    if (leader.learners.contains(id)) report.learners.insert(id);
  }
  return report;
}

Status no_survivor(GroupId group) {
  if (group == kControlGroup) {
    return {ErrorCode::kPrecondition, "no survivor has the log of the controller; restore a backup into a new cluster"};
  }
  return {ErrorCode::kPrecondition,
          fmt::format("no survivor has a copy of group {0}; add --drop-group {0} to go on without its keys", group)};
}

}  // namespace

// --- Surveys ---------------------------------------------------------------------------------------------------------

Status Recovery::find_survivors() {
  connections_.clear();
  std::set<std::string> missing = kept_, tried;
  std::deque<env::Address> addresses(options_.endpoints.begin(), options_.endpoints.end());
  Status failure;
  for (; !missing.empty() && !addresses.empty(); addresses.pop_front()) {
    if (!tried.insert(addresses.front().to_string()).second) continue;
    std::unique_ptr<Connection> connection = dial_(addresses.front());
    const Result<NodeSurvey> survey = ask_survey(*connection, {});
    if (!survey.ok()) {
      if (failure.ok() || may_pass(failure.code())) failure = survey.status();
      continue;
    }
    if (missing.erase(survey->name) > 0 && !connections_.emplace(survey->id, std::move(connection)).second) {
      return {ErrorCode::kPrecondition, "the nodes to keep belong to different clusters"};
    }
    for (const api::NodeRecord& record : survey->nodes) {
      const Result<env::Address> address = env::Address::parse(record.address(api::protocol::kHttp));
      if (address.ok() && missing.contains(record.name)) addresses.push_back(*address);
    }
  }
  std::erase_if(missing, [&](const std::string& name) { return fenced_.contains(name) && kept_.erase(name) > 0; });
  if (missing.empty()) return {};
  if (!failure.ok() && !may_pass(failure.code())) return failure;
  return {
      ErrorCode::kUnavailable,
      fmt::format("no node called '{}' answers{}. Start it and name its HTTP port in --endpoints, or do not keep it",
                  *missing.begin(), failure.ok() ? "" : " (" + failure.message() + ")")};
}

// The roles are in the state of the controller, which a survivor may not have applied since its start.
bool Recovery::keep_heard_learners() {
  const size_t before = kept_.size();
  for (const NodeSurvey& survey : surveys_) {
    const ReplicaSurvey* const controller = controller_of(survey);
    for (const api::NodeRecord& node : survey.nodes) {
      if (controller != nullptr && controller->learners.contains(node.id) && survey.heard.contains(node.id))
        kept_.insert(node.name);
      // An interrupted command may have fenced only some of its survivors, which then do not hear the others.
      if (survey.fence.survivors.contains(node.id) && !kept_.contains(node.name) && fenced_.insert(node.name).second) {
        kept_.insert(node.name);
      }
    }
  }
  return kept_.size() > before;
}

bool Recovery::lacks_learner() const {
  return std::ranges::any_of(surveys_, [&](const NodeSurvey& survey) {
    const auto is_left_out = [&](NodeId id) { return !connections_.contains(id); };
    return controller_of(survey) != nullptr && std::ranges::any_of(controller_of(survey)->learners, is_left_out);
  });
}

std::set<NodeId> Recovery::promoted() const {
  std::set<NodeId> nodes;
  for (const NodeSurvey& survey : surveys_) {
    if (options_.promotes && options_.keep.contains(survey.name)) nodes.insert(survey.id);
  }
  return nodes;
}

Status Recovery::survey(const node::SurveyCall& call) {
  std::vector<NodeSurvey> surveys;
  for (const auto& [id, connection] : connections_) {
    Result<NodeSurvey> survey = ask_survey(*connection, call);
    if (!survey.ok()) return survey.status().with(name_of(id));
    const net::ClusterId cluster = !surveys_.empty()  ? surveys_[0].cluster
                                   : !surveys.empty() ? surveys[0].cluster
                                                      : survey->cluster;
    if (survey->id != id || survey->cluster != cluster) {
      return {ErrorCode::kPrecondition, "the nodes to keep belong to different clusters"};
    }
    surveys.push_back(std::move(survey).value());
  }
  FLUX_TRY(state_, ctrl::decode_state(std::ranges::max_element(surveys, {}, applied_by_controller)->controller));
  surveys_ = std::move(surveys);
  return {};
}

Status Recovery::call(NodeId survivor, const node::RecoveryCall& request) {
  const Status status = connections_.at(survivor)->call(api::Tool::kRecovery, write_fields(request)).status();
  return status.ok() ? status : status.with(name_of(survivor));
}

std::string Recovery::name_of(NodeId node) const {
  for (const NodeSurvey& survey : surveys_) {
    const auto found = std::ranges::find(survey.nodes, node, &api::NodeRecord::id);
    if (found != survey.nodes.end()) return fmt::format("'{}'", found->name);
  }
  return fmt::format("node {}", node);
}

// --- What would happen -----------------------------------------------------------------------------------------------

Status Recovery::check_no_other_is_heard() const {
  for (const NodeSurvey& survey : surveys_) {
    for (const NodeId other : survey.heard) {
      if (connections_.contains(other)) continue;
      if (options_.promotes) {
        return {
            ErrorCode::kPrecondition,
            fmt::format("'{}' still hears {}. A switchover, without --force, loses nothing; or stop that node first",
                        survey.name, name_of(other))};
      }
      return {ErrorCode::kPrecondition,
              fmt::format("'{}' hears {}, which --keep does not name. Keep it too, or stop it", survey.name,
                          name_of(other))};
    }
  }
  return {};
}

Status Recovery::check_survivors_are_connected() const {
  for (const NodeSurvey& survey : surveys_) {
    for (const NodeSurvey& other : surveys_) {
      // A node that lags may not know a newer one, and different fences keep nodes apart.
      const bool is_known = std::ranges::count(survey.nodes, other.id, &api::NodeRecord::id) > 0;
      if (other.id == survey.id || !is_known || other.fence.id != survey.fence.id) continue;
      if (survey.heard.contains(other.id)) continue;
      return not_yet(
          fmt::format("'{}' does not reach '{}'. Connect them, or keep only one of them", survey.name, other.name));
    }
  }
  return {};
}

Status Recovery::check_options() const {
  for (const NodeSurvey& survey : surveys_) {
    const ctrl::Node* const known = state_.config().node(survey.id);
    if (known == nullptr || known->state != ctrl::NodeState::kRemoved) continue;
    // The removal may have been among the entries that only the recovery has committed.
    return {ErrorCode::kPrecondition,
            fmt::format("'{}' was removed from the cluster. Stop it, and repeat the command without it", survey.name)};
  }
  // A survivor may have started its replica of a new group since the recovery began. That group is kept.
  if (node::has_open_fence(surveys_)) return {};
  for (const auto& [id, born] : known_groups()) {
    if (!options_.drop.contains(id) || fate_of(id, born).kind == Kind::kDropped) continue;
    return {ErrorCode::kInvalidArgument,
            fmt::format("group {} cannot be dropped: only a group with keys and without a survivor can", id)};
  }
  return {};
}

// A restart may bring the replica back, and with it writes or a quorum.
Status Recovery::check_fate(GroupId group, const GroupFate& fate) const {
  if (fate.kind == Kind::kLost && options_.promotes) {
    return {ErrorCode::kPrecondition,
            fmt::format(
                "no standby has finished its first sync of group {}. Bring the primary back, or restore a backup{}",
                group, group == kControlGroup ? "" : fmt::format(", or give up its keys with --drop-group {}", group))};
  }
  if (fate.kind == Kind::kLost) return no_survivor(group);
  const bool loses =
      fate.kind == Kind::kDropped || (fate.kind == Kind::kForked && fate.fork.verdict != api::Verdict::kNoLoss);
  if (!loses || !options_.promotes || options_.accepts_loss) return {};
  return {
      ErrorCode::kPrecondition,
      fmt::format("group {} may lose writes that were acknowledged; add --accept-loss to go on without them", group)};
}

Status Recovery::check_no_needed_replica_is_halted(const RecoveryReport& found) const {
  for (const NodeSurvey& survey : surveys_) {
    for (const auto& [id, replica] : survey.replicas) {
      if (replica.runs || !found.groups.contains(id) || found.groups.at(id).kind == Kind::kHasQuorum) continue;
      return {ErrorCode::kPrecondition,
              fmt::format("the replica of group {} on '{}' has halted, and may have writes that no other has. Mend the "
                          "cause in its log and restart it, or add --ignore-halted",
                          id, survey.name)};
    }
  }
  return {};
}

// Returns the living groups and when they were born. A replica may be newer than the applied state of the controller.
std::map<GroupId, ConfigNum> Recovery::known_groups() const {
  std::map<GroupId, ConfigNum> groups{{kControlGroup, ConfigNum()}};
  for (const auto& [id, group] : state_.config().groups) {
    if (group.alive()) groups[id] = group.born;
  }
  for (const NodeSurvey& survey : surveys_) {
    for (const auto& [id, replica] : survey.replicas) {
      const ctrl::Group* const known = state_.config().group(id);
      if (known == nullptr || known->born < replica.born) groups[id] = std::max(groups[id], replica.born);
    }
  }
  return groups;
}

GroupFate Recovery::fate_of(GroupId group, ConfigNum born) const {
  const SurvivingReplicas replicas = node::surviving_replicas(surveys_, group, born);
  const auto progress = state_.progress.find(group);
  // A founder that was away begins with an empty log, which is no copy of a group that has run.
  const bool has_run = progress != state_.progress.end() && progress->second.settled >= born;
  if (std::ranges::all_of(replicas, [&](const auto& each) { return has_run && each.second->last.index == Index(); })) {
    return {.kind = group != kControlGroup && options_.drop.contains(group) ? Kind::kDropped : Kind::kLost, .fork = {}};
  }
  if (node::can_elect(replicas)) {
    const auto made = fence_.forks.find(group);
    return made == fence_.forks.end() ? GroupFate() : GroupFate{.kind = Kind::kForked, .fork = made->second};
  }
  GroupFate fate{.kind = Kind::kForked, .fork = node::fork_at(replicas, group, node::choose_log(replicas, promoted()))};
  // The time of the last contact is computed anew for each survey. A fork that is stored must stay as it is.
  const auto stored = fence_.forks.find(group);
  if (stored != fence_.forks.end() && stored->second.last == fate.fork.last && stored->second.node == fate.fork.node) {
    fate.fork = stored->second;
  }
  return fate;
}

RecoveryReport Recovery::report() const {
  RecoveryReport report;
  report.has_ended = has_ended();
  report.has_begun = report.has_ended || node::has_open_fence(surveys_);
  if (report.has_begun) report.timeline = fence_.id;
  for (const auto& [id, born] : known_groups()) report.groups[id] = fate_of(id, born);
  for (const NodeSurvey& survey : surveys_) {
    const ReplicaSurvey* const controller = controller_of(survey);
    if (controller != nullptr && controller->applied >= controller->last.index) report.knows_cluster = true;
    for (const api::NodeRecord& record : survey.nodes) report.nodes.emplace(record.id, record);
  }
  // A survivor that has restarted may not know yet that an earlier node of its name was removed.
  std::erase_if(report.nodes, [&](const auto& each) {
    return kept_.contains(each.second.name) && !connections_.contains(each.first);
  });
  for (const auto& [id, record] : report.nodes) {
    if (!connections_.contains(id)) report.lost.insert(id);
  }
  for (const auto& [id, keyspace] : state_.config().keyspaces) {
    if (keyspace.replication > connections_.size() - std::min(connections_.size(), state_.topology.roles.size()))
      report.lacks_copies[keyspace.name] = keyspace.replication;
  }
  if (!report.has_ended) return report;
  report.mode = state_.topology.mode;
  report.has_standbys = !state_.topology.standbys_of(kControlGroup).empty();
  for (const api::Timeline& timeline : state_.upkeep.timelines) {
    if (timeline.id != fence_.id) continue;
    for (const api::Fork& fork : timeline.forks) report.groups[fork.group] = {.kind = Kind::kForked, .fork = fork};
    // The recovery has made these itself, perhaps with the number of a group whose creation it has lost.
    if (const auto kept = state_.kept_configs.find(timeline.id); kept != state_.kept_configs.end()) {
      for (const auto& [id, group] : state_.config().groups) {
        if (group.born > kept->second) report.groups.erase(id);
      }
    }
    for (const GroupId id : timeline.dropped) report.groups[id] = {.kind = Kind::kDropped, .fork = {}};
  }
  for (const auto& [id, plan] : state_.plans) {
    if (plan.active() && plan.kind == ctrl::PlanKind::kReplicate) report.plan = id;
  }
  return report;
}

bool Recovery::has_ended() const { return fence_.id != api::TimelineId() && state_.upkeep.recovery == fence_.id; }

Result<RecoveryReport> Recovery::examine() {
  FLUX_RETURN_IF_ERROR(find_survivors());
  const MonoTime learners_until = any_connection().now() + kLearnerWait;
  for (const MonoTime end = any_connection().now() + kStartWait;; any_connection().sleep(kPause)) {
    FLUX_RETURN_IF_ERROR(survey({.calls_peers = true}));
    if (options_.promotes && keep_heard_learners()) {
      FLUX_RETURN_IF_ERROR(find_survivors());
      continue;
    }
    FLUX_RETURN_IF_ERROR(check_no_other_is_heard());
    if (options_.promotes && lacks_learner() && any_connection().now() < learners_until) continue;
    FLUX_TRY(fence_, node::next_fence(surveys_, any_connection().entropy()));
    const Status connected = check_survivors_are_connected();
    const SurvivingReplicas controllers = node::surviving_replicas(surveys_, kControlGroup, ConfigNum());
    const bool is_electing = node::can_elect(controllers) && node::settled_leader(controllers) == kNobody;
    const bool is_late = any_connection().now() >= end;
    if (is_late) FLUX_RETURN_IF_ERROR(connected);
    if (is_late || (connected.ok() && !is_electing)) break;
  }
  FLUX_RETURN_IF_ERROR(check_options());
  const RecoveryReport found = report();
  if (!found.has_begun && !options_.ignores_halted) FLUX_RETURN_IF_ERROR(check_no_needed_replica_is_halted(found));
  const auto has_quorum = [](const auto& each) { return each.second.kind == Kind::kHasQuorum; };
  if (found.has_begun || !std::ranges::all_of(found.groups, has_quorum)) return found;
  // A survivor that has restarted may still list the nodes that the last recovery has removed.
  const auto is_removed = [&](NodeId id) {
    const ctrl::Node* const known = state_.config().node(id);
    return known != nullptr && known->state == ctrl::NodeState::kRemoved;
  };
  if (std::ranges::all_of(found.lost, is_removed) && state_.upkeep.recoveries > 0) {
    fence_ = {.id = state_.upkeep.recovery, .survivors = {}, .forks = {}};
    return report();
  }
  return Status(ErrorCode::kPrecondition,
                "every group has a quorum among these nodes, so there is nothing to recover. Replace lost nodes with "
                "'fluxctl node replace', which loses no write");
}

// --- The recovery ----------------------------------------------------------------------------------------------------

Result<RecoveryReport> Recovery::carry_out() {
  RecoveryReport before = report();
  Micros longest_wait{0};
  for (const auto& [id, fate] : before.groups) {
    if (!before.has_ended) FLUX_RETURN_IF_ERROR(check_fate(id, fate));
    longest_wait = std::max<Micros>(longest_wait, Millis(fate.fork.wait_ms));
  }
  const Micros patience = options_.patience + longest_wait;
  MonoTime end = any_connection().now() + patience;
  uint64_t progress = progress_of(surveys_);
  for (Status status = advance(); !status.ok();) {
    if (!may_pass(status.code())) return status;
    if (!has_ended()) before = report();  // at the end, the survivors forget the lost nodes
    if (std::exchange(progress, progress_of(surveys_)) != progress_of(surveys_) && !has_ended()) {
      end = any_connection().now() + patience;
    }
    if (any_connection().now() >= end) {
      return Status(ErrorCode::kTimeout, status.message() + ". The recovery has not ended; repeat the command");
    }
    any_connection().sleep(kPause);
    status = survey({});
    if (status.ok()) status = advance();
  }
  RecoveryReport after = report();
  after.nodes.insert(before.nodes.begin(), before.nodes.end());
  after.lost = before.lost;
  after.has_lost_keyspaces = loses_keyspaces_;
  return after;
}

Status Recovery::advance() {
  if (has_ended()) return await_service();
  for (const NodeSurvey& survey : surveys_) {
    // The logs may have grown until the fence was stored, so nothing is decided by this survey.
    if (survey.fence.id == fence_.id) continue;
    FLUX_RETURN_IF_ERROR(store_fence());
    return not_yet("a survivor has not stored the fence");
  }
  fenced_at_ = fenced_at_.value_or(any_connection().now());
  FLUX_RETURN_IF_ERROR(elect({{kControlGroup, ConfigNum()}}));
  FLUX_RETURN_IF_ERROR(await_controller());
  FLUX_RETURN_IF_ERROR(check_options());
  FLUX_RETURN_IF_ERROR(elect(known_groups()));
  FLUX_RETURN_IF_ERROR(await_old_primary());
  return finish();
}

// A repeated command waits again, because nothing on the survivors tells since when they are fenced.
Status Recovery::await_old_primary() {
  Micros wait{0};
  for (const auto& [id, fork] : fence_.forks) wait = std::max<Micros>(wait, Millis(fork.wait_ms));
  const Micros left = *fenced_at_ + wait - any_connection().now();
  if (left <= Micros(0)) return {};
  if (!std::exchange(has_told_wait_, true) && options_.on_wait) options_.on_wait(left);
  return not_yet("the old primary may still serve");
}

// The named nodes come first, because a repeated command finds the other survivors through them.
Status Recovery::store_fence() {
  for (const bool is_named : {true, false}) {
    for (const NodeSurvey& survey : surveys_) {
      if (survey.fence.id > fence_.id) return {ErrorCode::kPrecondition, "another recovery has begun meanwhile"};
      if (survey.fence == fence_ || options_.keep.contains(survey.name) != is_named) continue;
      FLUX_RETURN_IF_ERROR(call(survey.id, node::FenceCall{.cluster = survey.cluster, .fence = fence_}));
    }
  }
  return {};
}

// OK once each of the groups has a leader, or is dropped.
Status Recovery::elect(const std::map<GroupId, ConfigNum>& groups) {
  std::vector<GroupId> forced;
  Status waiting;
  for (const auto& [id, born] : groups) {
    for (const NodeSurvey& survey : surveys_) {
      if (!survey.replicas.contains(id) || !survey.replicas.at(id).is_installing) continue;
      return not_yet(fmt::format("'{}' is installing a snapshot of group {}", survey.name, id));
    }
  }
  for (const auto& [id, born] : groups) {
    const GroupFate fate = fate_of(id, born);
    const SurvivingReplicas replicas = node::surviving_replicas(surveys_, id, born);
    if (const Status allowed = check_fate(id, fate); !allowed.ok()) return allowed.with("the recovery has begun");
    if (fate.kind == Kind::kDropped || node::settled_leader(replicas) != kNobody) continue;
    waiting = not_yet(fmt::format("group {} has no leader that has applied its log", id));
    if (node::can_elect(replicas)) continue;
    fence_.forks[id] = fate.fork;
    forced.push_back(id);
  }
  if (!forced.empty()) FLUX_RETURN_IF_ERROR(store_fence());
  for (const GroupId id : forced) {
    const api::Fork& fork = fence_.forks.at(id);
    const SurvivingReplicas replicas = node::surviving_replicas(surveys_, id, groups.at(id));
    FLUX_RETURN_IF_ERROR(call(fork.node, force_call(surveys_, fence_.id, fork, replicas)));
  }
  return waiting;
}

// OK once the survivors have the state of the controller's leader, and so have started the replicas that it names.
Status Recovery::await_controller() {
  const SurvivingReplicas replicas = node::surviving_replicas(surveys_, kControlGroup, ConfigNum());
  const NodeId leader = node::settled_leader(replicas);
  if (state_.version < kVersion2) {
    FLUX_RETURN_IF_ERROR(call(leader, node::RaiseVersionCall{.fence = fence_.id}));
    return not_yet("the cluster version has not risen");
  }
  for (const NodeSurvey& survey : surveys_) {
    if (controller_of(survey) == nullptr || !replicas.at(leader)->has_member(survey.id)) continue;
    if (applied_by_controller(survey) >= replicas.at(leader)->applied) continue;
    return not_yet(fmt::format("'{}' has not caught up with the controller", survey.name));
  }
  return {};
}

Status Recovery::finish() {
  ctrl::Recover command{.timeline = {.id = fence_.id, .cause = api::Timeline::Cause::kRecovery},
                        .survivors = fence_.survivors,
                        .groups = {},
                        .promoted = promoted()};
  std::map<GroupId, const ReplicaSurvey*> leaders;
  std::set<GroupId> forked;
  std::vector<std::string> tears;
  for (const auto& [id, born] : known_groups()) {
    const GroupFate fate = fate_of(id, born);
    if (fate.kind == Kind::kForked) command.timeline.forks.push_back(fate.fork);
    if (fate.kind == Kind::kForked && fate.fork.verdict != api::Verdict::kNoLoss) forked.insert(id);
    if (id == kControlGroup) continue;
    const ctrl::Group* const known = state_.config().group(id);
    if (known == nullptr || known->born != born) {
      tears.push_back(fmt::format("the controller has lost the creation of group {}", id));
    } else if (fate.kind == Kind::kDropped) {
      command.timeline.dropped.insert(id);
    } else {
      const SurvivingReplicas replicas = node::surviving_replicas(surveys_, id, born);
      leaders[id] = replicas.at(node::settled_leader(replicas));
      command.groups.push_back(members_among(fence_.survivors, id, *leaders[id]));
    }
  }
  std::map<GroupId, ConfigNum> ahead;
  for (const auto& [id, leader] : leaders) {
    if (!command.timeline.dropped.empty() || !node::can_be_overtaken(state_, id, *leader)) continue;
    // The group will erase such keys, although it has lost none of its log.
    const bool loses_keys = node::serves_unknown_keyspace(state_, *leader);
    if (!loses_keys || options_.accepts_loss) ahead[id] = leader->config_num;
    loses_keyspaces_ = loses_keyspaces_ || loses_keys;
  }
  for (const auto& [id, num] : ahead) leaders.erase(id);
  if (tears.empty()) tears = node::find_tears(state_, leaders, forked, options_.promotes);
  // The nodes answer a survey one after the other, while commands from before the fence may still take effect.
  if (!std::exchange(was_torn_, !tears.empty()) && was_torn_) return not_yet(tears.front());
  if (was_torn_) {
    return {ErrorCode::kDataLoss,
            fmt::format("the groups contradict each other: {}. The cluster stays closed to clients. Save its data to a "
                        "new repository with 'fluxkv backup create', and load that into a new cluster with 'fluxkv "
                        "restore --best-effort'",
                        fmt::join(tears, "; "))};
  }
  const NodeId leader = node::settled_leader(node::surviving_replicas(surveys_, kControlGroup, ConfigNum()));
  for (const NodeSurvey& survey : surveys_) {
    if (state_.config().node(survey.id) != nullptr) continue;
    return {ErrorCode::kPrecondition,
            fmt::format("'{}' was removed with the end of the controller's log, in which it had joined. Stop it, and "
                        "repeat the command without it",
                        survey.name)};
  }
  const ConfigNum expected = state_.config().num;
  if (!ahead.empty()) FLUX_PROBE("a recovery finds groups that are ahead of the controller");
  FLUX_RETURN_IF_ERROR(ahead.empty()
                           ? call(leader, node::FinishCall{expected, std::move(command)})
                           : call(leader, node::FinishBehindGroupsCall{expected, {std::move(command), ahead}}));
  return not_yet("the controller has not ended the recovery");
}

Status Recovery::await_service() const {
  for (const NodeSurvey& survey : surveys_) {
    if (controller_of(survey) == nullptr || !survey.fence.is_open()) continue;
    return not_yet(fmt::format("'{}' has not caught up with the controller", survey.name));
  }
  for (const auto& [id, progress] : state_.progress) {
    const SurvivingReplicas replicas = node::surviving_replicas(surveys_, id, state_.config().group(id)->born);
    const NodeId leader = node::settled_leader(replicas);
    if (leader != kNobody && !progress.busy() && replicas.at(leader)->recoveries >= state_.upkeep.recoveries) continue;
    return not_yet(fmt::format("group {} does not serve all of its shards yet", id));
  }
  return {};
}

}  // namespace flux::backup
