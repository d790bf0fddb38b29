#include "doctor/stop_check.h"

#include <fmt/core.h>

#include <algorithm>

#include "doctor/facts.h"
#include "doctor/wording.h"

namespace flux::doctor {
namespace {

class StopJudge {
 public:
  StopJudge(const api::ClusterView& cluster, const std::map<NodeId, std::string>& problems, NodeId stopped)
      : cluster_(cluster), problems_(problems), stopped_(stopped) {}

  void judge_voters(const api::GroupView& group) {
    if (std::ranges::count(group.voters, stopped_) == 0) return;
    if (group.voters.size() < 3)
      return pauses_["the quorum with this node; give them three voters"].push_back(group.id);
    std::vector<std::string> missing;
    for (const NodeId voter : group.voters) {
      if (voter != stopped_ && !problem_of(voter).empty()) missing.push_back(described(voter, problem_of(voter)));
    }
    if (2 * (missing.size() + 1) >= group.voters.size()) waits_[listed(missing)].push_back(group.id);
  }

  // A group may still have the mode that the cluster had before.
  void judge_standbys(const api::GroupView& group, const api::GroupReplication& led) {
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
    if (led.leader == kNobody) return waits_["a leader"].push_back(group.id);
    if (led.mode != cluster_.mode || led.fence_after_ms != cluster_.fence_after_ms)
      return waits_["the new mode of replication"].push_back(group.id);
    std::vector<std::string> missing;
    for (const NodeId other : others) {
      const auto copy = std::ranges::find(led.copies, other, &api::CopyStatus::node);
      const bool is_streaming = copy != led.copies.end() && copy->counts && copy->state == api::CopyState::kStreaming;
      if (!needs_one || (is_streaming && problem_of(other).empty())) return;
      missing.push_back(described(other, problem_of(other).empty() ? "it is catching up" : problem_of(other)));
    }
    if (needs_one) waits_[listed(missing)].push_back(group.id);
  }

  StopVerdict verdict() const {
    StopVerdict verdict;
    for (const auto& [what, groups] : waits_)
      verdict.waits_for.push_back(one_line(groups_that(groups, "waits for ", "wait for ") + what));
    for (const auto& [what, groups] : pauses_) verdict.pauses.push_back(groups_that(groups, "loses ", "lose ") + what);
    return verdict;
  }

 private:
  std::string problem_of(NodeId node) const { return problems_.contains(node) ? problems_.at(node) : "no answer"; }
  std::string described(NodeId node, std::string_view problem) const {
    const auto found = std::ranges::find(cluster_.nodes, node, [](const auto& each) { return each.record.id; });
    return fmt::format("{} ({})", found != cluster_.nodes.end() ? found->record.name : fmt::format("node {}", node),
                       problem);
  }

  const api::ClusterView& cluster_;
  const std::map<NodeId, std::string>& problems_;
  const NodeId stopped_;
  std::map<std::string, std::vector<GroupId>> waits_;  // by what they wait for
  std::map<std::string, std::vector<GroupId>> pauses_;
};

}  // namespace

StopVerdict judge_stop(const api::ClusterView& cluster, std::span<const api::GroupReplication> leaders,
                       const std::map<NodeId, std::string>& problems, NodeId stopped) {
  if (cluster.keyspaces.empty())
    return {.waits_for = {"The node that was asked does not know the cluster yet"}, .pauses = {}};
  StopJudge judge(cluster, problems, stopped);
  for (const api::GroupView& group : cluster.groups) {
    if (!is_alive(group)) continue;
    const auto led = std::ranges::find(leaders, group.id, &api::GroupReplication::group);
    judge.judge_voters(group);
    judge.judge_standbys(group, led != leaders.end() ? *led : api::GroupReplication());
  }
  return judge.verdict();
}

}  // namespace flux::doctor
