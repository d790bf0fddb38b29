#include "doctor/quorum.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/planted.h"
#include "doctor/facts.h"
#include "doctor/wording.h"

namespace flux::doctor {

api::Lag lag_of(std::span<const api::NodeAnswer> nodes, NodeId node) {
  api::Lag worst;
  for (const api::NodeAnswer& leader : nodes) {
    if (!leader.report) continue;
    const auto lag = leader.report->lags.find(node);
    if (lag != leader.report->lags.end() && lag->second.micros > worst.micros) worst = lag->second;
  }
  return worst;
}

std::string Quorum::hindrance(NodeId node, const NodeSet& lost) const {
  if (std::string own = own_hindrance(node); !own.empty()) return own;
  for (const NodeId voter : group_.voters) {
    if (!lost.contains(voter) && own_hindrance(voter).empty() && are_parted(node, voter))
      return "it has no link to " + answer_of(voter)->name;
  }
  return {};
}

int64_t Quorum::spare_voters(const NodeSet& lost) const {
  const std::vector<NodeId>& voters = group_.voters;
  const int64_t spare =
      std::ssize(able(voters, lost)) - (is_planted("doctor_needs_no_quorum") ? 0 : std::ssize(voters) / 2 + 1);
  // Any voter may win the next election, and a leader without memory refuses data.
  const auto may_refuse = [&](NodeId node) { return !lost.contains(node) && lacks_memory(node); };
  const bool elects = std::ranges::any_of(voters, [&](NodeId node) { return lost.contains(node); });
  return std::ranges::none_of(voters, may_refuse) ? spare : std::min<int64_t>(spare, elects ? -1 : 0);
}

int64_t Quorum::spare_standbys(const NodeSet& lost) const {
  const std::vector<NodeId> standbys = standbys_of(cluster_, group_);
  const bool needs_all = cluster_.mode == ReplicationMode::kFull;
  const bool needs_one = cluster_.mode == ReplicationMode::kSemi || cluster_.fence_after_ms != 0;
  if (standbys.empty() || (!needs_all && !needs_one)) return INT64_MAX;
  const auto helps = [&](NodeId node) { return !lost.contains(node) && hindrance(node, lost).empty(); };
  return std::ranges::count_if(standbys, helps) - (needs_all ? std::ssize(standbys) : 1);
}

NodeSet Quorum::able(const std::vector<NodeId>& members, const NodeSet& lost) const {
  NodeSet left;
  for (const NodeId node : members) {
    if (!lost.contains(node) && own_hindrance(node).empty()) left.insert(node);
  }
  // The nodes that stay all reach each other, so each of them can lead.
  const auto broken_links = [&](NodeId node) {
    return std::ranges::count_if(left, [&](NodeId other) { return are_parted(node, other); });
  };
  while (!left.empty()) {
    const auto worst = std::ranges::max_element(left, {}, broken_links);
    if (broken_links(*worst) == 0) break;
    left.erase(worst);
  }
  return left;
}

const api::NodeAnswer* Quorum::answer_of(NodeId node) const {
  const auto found = std::ranges::find(nodes_, node, &api::NodeAnswer::node);
  return found != nodes_.end() && found->answers ? &*found : nullptr;
}

std::string Quorum::own_hindrance(NodeId node) const {
  const api::NodeAnswer* const answer = answer_of(node);
  if (answer == nullptr) return "no answer";
  if (!answer->report) return {};
  const api::NodeReport& report = *answer->report;
  if (report.details && !report.details->unready.empty()) return report.details->unready;
  if (report.halted.contains(group_.id)) return "its replica has stopped";
  if (room_ == Room::kCounts && report.is_log_full) return "its disk is full";
  if (lacks_memory(node)) return "its memory is full";
  const Millis lag(lag_of(nodes_, node).micros / 1'000);
  return lag >= kLagMax ? fmt::format("it is {} behind", roughly(lag)) : "";
}

// The controller and the standbys store what they get.
bool Quorum::lacks_memory(NodeId node) const {
  const api::NodeAnswer* const answer = answer_of(node);
  const bool matters =
      room_ == Room::kCounts && group_.id != kControlGroup && std::ranges::count(group_.voters, node) > 0;
  return matters && answer != nullptr && answer->report && answer->report->is_over_memory;
}

bool Quorum::are_parted(NodeId one, NodeId other) const {
  const auto misses = [this](NodeId from, NodeId to) {
    const api::NodeAnswer* const answer = answer_of(from);
    return answer != nullptr && answer->report && answer->report->trouble.unreachable.contains(to);
  };
  return misses(one, other) || misses(other, one);
}

}  // namespace flux::doctor
