#include "doctor/stop_check.h"

#include <fmt/core.h>

#include <algorithm>

#include "doctor/facts.h"
#include "doctor/quorum.h"
#include "doctor/wording.h"

namespace flux::doctor {
namespace {

class StopJudge {
 public:
  StopJudge(const api::ClusterView& cluster, std::span<const api::NodeAnswer> nodes, NodeId stopped)
      : cluster_(cluster), nodes_(nodes), stopped_(stopped) {}

  void judge_voters(const api::GroupView& group) {
    const Quorum quorum(cluster_, nodes_, group);
    if (std::ranges::count(group.voters, stopped_) == 0) {
      // The stop makes nothing worse, but a yes would say that the group serves.
      if (quorum.spare_voters({}) < 0) refusals_[hindered(quorum, group.voters)].push_back(group.id);
      return;
    }
    if (group.voters.size() < 3)
      return pauses_["the quorum with this node; give them three voters"].push_back(group.id);
    if (quorum.spare_standbys({stopped_}) < 0) {
      (quorum.spare_standbys({}) < 0 ? refusals_ : waits_)[hindered(quorum, standbys_of(cluster_, group))].push_back(
          group.id);
    }
    if (quorum.spare_voters({stopped_}) >= 0) return;
    // If all nodes are full, only restarts may bring more room.
    const Quorum for_deletions(cluster_, nodes_, group, Quorum::Room::kIgnored);
    const bool is_full = quorum.spare_voters({}) < 0 && for_deletions.spare_voters({stopped_}) >= 0;
    (is_full ? refusals_ : waits_)[hindered(quorum, group.voters)].push_back(group.id);
  }

  // A group may still have the mode that the cluster had before.
  void judge_standbys(const api::GroupView& group) {
    std::vector<NodeId> others = standbys_of(cluster_, group);
    if (std::erase(others, stopped_) == 0) return;
    if (cluster_.mode == ReplicationMode::kFull)
      return pauses_["a standby that the mode full needs; run 'fluxctl replication mode semi' or 'async' first"]
          .push_back(group.id);
    const bool needs_one = cluster_.mode == ReplicationMode::kSemi || cluster_.fence_after_ms != 0;
    if (needs_one && others.empty()) {
      return pauses_
          ["the only standby, which the mode needs; add another and see 'fluxctl replication copies', or run "
           "'fluxctl replication mode async' first"]
              .push_back(group.id);
    }
    const api::GroupReplication led = replication_of(group.id);
    if (led.leader == kNobody) return waits_["a leader"].push_back(group.id);
    if (led.mode != cluster_.mode || led.fence_after_ms != cluster_.fence_after_ms)
      return waits_["the new mode of replication"].push_back(group.id);
    std::vector<std::string> missing;
    for (const NodeId other : others) {
      const auto copy = std::ranges::find(led.copies, other, &api::CopyStatus::node);
      const bool is_streaming = copy != led.copies.end() && copy->counts && copy->state == api::CopyState::kStreaming;
      const std::string problem = Quorum(cluster_, nodes_, group).hindrance(other);
      if (!needs_one || (is_streaming && problem.empty())) return;
      missing.push_back(described(other, problem.empty() ? "it is catching up" : problem));
    }
    if (needs_one) waits_[listed(missing)].push_back(group.id);
  }

  StopVerdict verdict() const {
    StopVerdict verdict;
    for (const auto& [what, groups] : waits_)
      verdict.waits_for.push_back(one_line(groups_that(groups, "waits for ", "wait for ") + what));
    for (const auto& [what, groups] : pauses_) verdict.pauses.push_back(groups_that(groups, "loses ", "lose ") + what);
    for (const auto& [what, groups] : refusals_)
      verdict.pauses.push_back(
          one_line(groups_that(groups, "takes", "take") + " no new data already, for lack of " + what));
    return verdict;
  }

 private:
  api::GroupReplication replication_of(GroupId group) const {
    for (const api::NodeAnswer& node : nodes_) {
      if (!node.report) continue;
      const auto led = std::ranges::find(node.report->led, group, &api::GroupReplication::group);
      if (led != node.report->led.end()) return *led;
    }
    return {};
  }

  // Lists the other members that do not help, with their reasons.
  std::string hindered(const Quorum& quorum, const std::vector<NodeId>& members) const {
    std::vector<std::string> missing;
    for (const NodeId member : members) {
      const std::string why = member != stopped_ ? quorum.hindrance(member, {stopped_}) : "";
      if (!why.empty()) missing.push_back(described(member, why));
    }
    return listed(missing);
  }

  std::string described(NodeId node, std::string_view problem) const {
    const auto found = std::ranges::find(cluster_.nodes, node, [](const auto& each) { return each.record.id; });
    return fmt::format("{} ({})", found != cluster_.nodes.end() ? found->record.name : fmt::format("node {}", node),
                       problem);
  }

  const api::ClusterView& cluster_;
  const std::span<const api::NodeAnswer> nodes_;
  const NodeId stopped_;
  std::map<std::string, std::vector<GroupId>> waits_;  // by what they wait for
  std::map<std::string, std::vector<GroupId>> pauses_;
  std::map<std::string, std::vector<GroupId>> refusals_;  // of writes, also without the stop
};

}  // namespace

StopVerdict judge_stop(const api::ClusterView& cluster, std::span<const api::NodeAnswer> nodes, NodeId stopped) {
  if (cluster.keyspaces.empty())
    return {.waits_for = {"The node that was asked does not know the cluster yet"}, .pauses = {}};
  StopJudge judge(cluster, nodes, stopped);
  for (const api::GroupView& group : cluster.groups) {
    if (!is_alive(group)) continue;
    judge.judge_voters(group);
    judge.judge_standbys(group);
  }
  return judge.verdict();
}

}  // namespace flux::doctor
