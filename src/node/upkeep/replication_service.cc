#include "node/upkeep/replication_service.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/log.h"
#include "node/control/standby_changes.h"

namespace flux::node {
namespace {

constexpr Micros kLeaderWait = Millis(1'500);

// Answered with the api::GroupReplication of each group that the node leads.
struct LedGroupsCall {
  static void fields(auto&, auto&) {}
};
// For the leader of group 0, whose log is blocked like all others: changes the commit rule of that group by force.
struct ForceModeCall {
  ctrl::SetMode mode;
  static void fields(auto& self, auto& io) { io(self.mode); }
};
// The order is the format.
using ReplicationCall = std::variant<LedGroupsCall, ForceModeCall>;

// A plan would wait for as long as the sync takes, and hold up all other changes of members.
Status check_has_synced(const api::ReplicationStatus& status, const std::set<NodeId>& promoted) {
  for (const api::GroupReplication& group : status.groups) {
    for (const api::CopyStatus& copy : group.copies) {
      if (!promoted.contains(copy.node) || copy.counts || copy.state == api::CopyState::kStreaming) continue;
      const auto node = std::ranges::find(status.nodes, copy.node, &api::NodeRecord::id);
      return {ErrorCode::kPrecondition,
              fmt::format("'{}' has not finished its first sync of group {}; wait until 'fluxctl replication status' "
                          "shows it as streaming",
                          node != status.nodes.end() ? node->name : fmt::format("{}", copy.node), group.group)};
    }
  }
  return {};
}

}  // namespace

void ReplicationService::call(NodeId node, std::string request, api::CallDone done) {
  if (node == parts_.shared.identity.node) return on_peer_call(node, std::move(request), std::move(done));
  call_peer(parts_, node, PeerMessage::kReplication, request, kLeaderWait + parts_.home().distances().to(node),
            std::move(done));
}

void ReplicationService::on_peer_call(NodeId, std::string request, api::CallDone done) {
  const Result<ReplicationCall> call = read_fields<ReplicationCall>(request, "a call about standbys");
  if (!call.ok()) return done(call.status());
  if (const auto* force = std::get_if<ForceModeCall>(&*call)) return force_controller(force->mode, std::move(done));
  add_led_groups(0, {}, std::move(done));
}

void ReplicationService::add_led_groups(size_t next, std::vector<api::GroupReplication> groups, api::CallDone done) {
  if (next == parts_.workers.size()) return parts_.back_home(std::move(done))(write_fields(groups));
  Worker& worker = parts_.workers.at(next);
  worker.loop().post([this, &worker, next, groups = std::move(groups), done = std::move(done)]() mutable {
    for (const auto& [id, replica] : worker.replicas()) {
      if (replica->leads()) groups.push_back(replica->status().replication);
    }
    add_led_groups(next + 1, std::move(groups), std::move(done));
  });
}

// The answer does not wait for silent nodes if all leaders have answered.
void ReplicationService::status(api::ReplicationDone done) {
  struct Poll {
    api::ReplicationStatus status;
    api::ReplicationDone done;
    size_t open = 0;
  };
  const ClusterState& cluster_state = *parts_.controller.cluster_state();
  const auto poll = std::make_shared<Poll>();
  poll->status = {
      .topology = *cluster_state.topology, .nodes = parts_.shared.registry.all(), .groups = {{.group = kControlGroup}}};
  for (const auto& [id, group] : cluster_state.config->groups) {
    if (group.alive()) poll->status.groups.push_back({.group = id});
  }
  poll->done = std::move(done);
  poll->open = poll->status.nodes.size();
  const auto on_answer = [poll](const Result<std::string>& answer) {
    std::vector<api::GroupReplication>& groups = poll->status.groups;
    const auto led =
        read_fields<std::vector<api::GroupReplication>>(answer.ok() ? *answer : "", "the groups of a leader");
    for (size_t i = 0; led.ok() && i < led->size(); ++i) {
      const auto place = std::ranges::find(groups, (*led)[i].group, &api::GroupReplication::group);
      if (place != groups.end()) *place = (*led)[i];
    }
    const bool is_complete =
        --poll->open == 0 || std::ranges::count(groups, kNobody, &api::GroupReplication::leader) == 0;
    if (is_complete && poll->done) std::exchange(poll->done, nullptr)(poll->status);
  };
  for (const api::NodeRecord& node : poll->status.nodes)
    call(node.id, write_fields(ReplicationCall(LedGroupsCall())), on_answer);
}

void ReplicationService::prepare(const ctrl::Command& command, api::AdminDone done) {
  if (const auto* promote = std::get_if<ctrl::Promote>(&command.body)) {
    return status(
        [nodes = promote->nodes, done = std::move(done)](const Result<api::ReplicationStatus>& found) mutable {
          done(found.ok() ? check_has_synced(*found, nodes) : found.status());
        });
  }
  const auto* mode = std::get_if<ctrl::SetMode>(&command.body);
  if (mode == nullptr || !mode->is_forced) return done({});
  const raft::Core& core = parts_.home().find(kControlGroup)->core();
  if (!core.membership().is_bound()) return done({});
  if (core.leader() == kNobody) {
    return done({ErrorCode::kUnavailable,
                 "the controller has no leader: a majority of the voters must run. If they are "
                 "lost, use 'fluxctl promote --force'"});
  }
  call(core.leader(), write_fields(ReplicationCall(ForceModeCall{*mode})),
       [done = std::move(done)](const Result<std::string>& answer) mutable { done(answer.status()); });
}

void ReplicationService::force_controller(const ctrl::SetMode& mode, api::CallDone done) {
  if (Status status = api::check_fence(mode.mode, mode.fence_after_ms); !status.ok()) return done(std::move(status));
  Replica& replica = *parts_.home().find(kControlGroup);
  if (!replica.leads())
    return done(Status(ErrorCode::kUnavailable, "the leader of the controller has changed; try again"));
  const raft::NodeSet& counted = replica.core().membership().rule.standbys;
  Result<raft::CommitRule> rule = rule_for_answering(replica.core(), mode.mode, mode.fence_after_ms,
                                                     {counted.begin(), counted.end()}, parts_.home().loop().now());
  if (!rule.ok()) return done(rule.status());
  log::warn("controller: the mode {} is forced -> no longer waiting for silent standbys", to_string(mode.mode));
  replica.writes().change_config(
      {.steps = {}, .context = {}, .rule = std::move(rule).value(), .is_forced = true},
      [done = std::move(done)](const Status& status) mutable { status.ok() ? done(std::string()) : done(status); });
}

}  // namespace flux::node
