#include "node/upkeep/cut_judge.h"

#include <fmt/core.h>

#include <algorithm>

namespace flux::node {
namespace {

bool is_majority_of(const std::set<NodeId>& voters, const std::set<NodeId>& nodes) {
  const auto among = std::ranges::count_if(voters, [&](NodeId voter) { return nodes.contains(voter); });
  return voters.empty() || 2 * static_cast<size_t>(among) > voters.size();
}

}  // namespace

CutJudge::CutJudge(const std::set<api::GroupLife>& groups) {
  for (const api::GroupLife& life : groups) groups_[life];
}

void CutJudge::add_first(NodeId node, const NodePositions& survey) {
  for (const ReplicaPosition& replica : survey) {
    const auto found = groups_.find(replica.life);
    if (found == groups_.end() || !replica.leads || replica.term <= found->second.term) continue;
    found->second = {.leader = node, .term = replica.term, .last = replica.last};
  }
}

std::vector<api::GroupLife> CutJudge::leaderless() const {
  std::vector<api::GroupLife> lives;
  for (const auto& [life, group] : groups_) {
    if (group.leader == kNobody) lives.push_back(life);
  }
  return lives;
}

void CutJudge::add_second(NodeId node, const NodePositions& survey) {
  for (const ReplicaPosition& replica : survey) {
    const auto found = groups_.find(replica.life);
    if (found == groups_.end() || replica.term != found->second.term) continue;
    found->second.still_in_term.insert(node);
    if (node == found->second.leader && replica.leads) found->second.afterwards = replica;
  }
}

Result<std::map<api::GroupLife, EntryId>> CutJudge::verdict() const {
  std::map<api::GroupLife, EntryId> last;
  for (const auto& [life, group] : groups_) {
    const auto no_cut = [id = life.group](std::string_view why) {
      return Status(ErrorCode::kUnavailable, fmt::format("group {} {}", id, why));
    };
    if (!group.afterwards) return no_cut("has lost its leader");
    if (group.afterwards->commit > group.last.index) return no_cut("went on before all nodes had answered");
    if (!is_majority_of(group.afterwards->voters, group.still_in_term) ||
        !is_majority_of(group.afterwards->outgoing, group.still_in_term)) {
      return no_cut("has a leader that no quorum confirms");
    }
    last.emplace_hint(last.end(), life, group.last);
  }
  return last;
}

}  // namespace flux::node
