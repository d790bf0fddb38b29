#include "ctrl/standbys.h"

#include <algorithm>
#include <span>
#include <tuple>
#include <vector>

#include "ctrl/placement.h"

namespace flux::ctrl {
namespace {

std::set<NodeId> running_as(const Config& config, const api::Topology& topology, api::NodeRole wanted) {
  std::set<NodeId> nodes;
  for (const auto& [id, role] : topology.roles) {
    const Node& node = *config.node(id);
    if (role == wanted && node.state == NodeState::kActive && node.announced) nodes.insert(id);
  }
  return nodes;
}

class StandbySpread {
 public:
  StandbySpread(const Config& config, const api::Topology& topology, const std::set<NodeId>& lost)
      : config_(config),
        topology_(topology),
        lost_(lost),
        standbys_(running_as(config, topology, api::NodeRole::kStandby)) {}

  std::map<GroupId, std::set<NodeId>> assign() {
    std::map<GroupId, std::set<NodeId>> assigned;
    if (standbys_.empty()) return assigned;
    for (const auto& [id, group] : config_.groups) {
      if (!group.alive()) continue;
      std::set<NodeId>& nodes = assigned[id];
      for (const NodeId node : topology_.copies_of(id)) {
        if (standbys_.contains(node)) add(nodes, node);
      }
    }
    for (auto& [id, nodes] : assigned) resize(nodes);
    for (bool has_improved = true; has_improved;) {
      has_improved = false;
      for (auto& [id, nodes] : assigned) has_improved = improve(nodes) || has_improved;
    }
    assigned[kControlGroup] = standbys_;
    return assigned;
  }

 private:
  // The cost of a copy on the node, beside `others`. Each exchange for a lower cost lowers a sum over all groups, so
  // the exchanges come to an end.
  auto cost(NodeId node, const std::set<NodeId>& others) {
    constexpr uint64_t kScale = uint64_t{1} << 32;
    const uint64_t copies = copies_[node] + (others.contains(node) ? 0 : 1);
    return std::tuple(lost_.contains(node), crowding_of(topology_, node, others),
                      copies * kScale / config_.node(node)->cores);
  }
  void add(std::set<NodeId>& nodes, NodeId node) { nodes.insert(node), ++copies_[node]; }
  void remove(std::set<NodeId>& nodes, NodeId node) { nodes.erase(node), --copies_[node]; }

  // REQUIRES: a standby is not among `nodes`.
  NodeId best_beside(const std::set<NodeId>& nodes) {
    std::vector<NodeId> others;
    std::ranges::set_difference(standbys_, nodes, std::back_inserter(others));
    return std::ranges::min(others, {}, [&](NodeId node) { return cost(node, nodes); });
  }

  void resize(std::set<NodeId>& nodes) {
    const size_t wanted = std::min<size_t>(topology_.standby_copies, standbys_.size());
    while (nodes.size() < wanted) add(nodes, best_beside(nodes));
    while (nodes.size() > wanted)
      remove(nodes, std::ranges::max(nodes, {}, [&](NodeId node) { return cost(node, nodes); }));
  }

  bool improve(std::set<NodeId>& nodes) {
    if (nodes.size() == standbys_.size()) return false;
    for (const NodeId node : std::set(nodes)) {
      remove(nodes, node);
      const NodeId best = best_beside(nodes);
      const bool is_better = cost(best, nodes) < cost(node, nodes);
      add(nodes, is_better ? best : node);
      if (is_better) return true;
    }
    return false;
  }

  const Config& config_;
  const api::Topology& topology_;
  const std::set<NodeId>& lost_;
  const std::set<NodeId> standbys_;
  std::map<NodeId, uint64_t> copies_;
};

// Whether a majority of the voters remains without any one region, or without any one zone.
bool survives_loss(const api::Topology& topology, std::span<const NodeId> voters, size_t Crowding::* domain) {
  const std::set<NodeId> all(voters.begin(), voters.end());
  return std::ranges::all_of(
      all, [&](NodeId node) { return 2 * (crowding_of(topology, node, all).*domain + 1) < all.size(); });
}

}  // namespace

std::map<GroupId, std::set<NodeId>> assign_copies(const Config& config, const api::Topology& topology,
                                                  const std::set<NodeId>& lost) {
  std::map<GroupId, std::set<NodeId>> copies = StandbySpread(config, topology, lost).assign();
  for (const NodeId reader : running_as(config, topology, api::NodeRole::kReader)) {
    copies[kControlGroup].insert(reader);
    for (const auto& [id, group] : config.groups) {
      if (group.alive()) copies[id].insert(reader);
    }
  }
  return copies;
}

bool stays_as_learner(const Config& config, const api::Topology& topology, NodeId node) {
  return !topology.votes(node) && config.node(node)->state == NodeState::kActive;
}

std::set<NodeId> control_voters(const State& state, const std::set<NodeId>& present) {
  const api::Topology& topology = state.topology;
  const bool has_sites = !topology.sites.empty();
  std::vector<NodeId> candidates;
  for (const auto& [id, node] : state.config().nodes) {
    if (node.state != NodeState::kActive || state.lost.contains(id) || !topology.votes(id)) continue;
    // A node that has never run has no site yet, and would look like a region of its own.
    if (node.announced || !has_sites || present.contains(id)) candidates.push_back(id);
  }
  const auto kept =
      static_cast<size_t>(std::ranges::count_if(candidates, [&](NodeId id) { return present.contains(id); }));
  const size_t most = has_sites ? kControlVotersMax : std::max(kControlVotersMax, kept);
  std::vector<NodeId> order;
  std::set<NodeId> chosen;
  while (order.size() < most && !candidates.empty()) {
    const auto best = std::ranges::min_element(
        candidates, {}, [&](NodeId id) { return std::pair(crowding_of(topology, id, chosen), !present.contains(id)); });
    order.push_back(*best);
    chosen.insert(*best);
    candidates.erase(best);
  }
  for (const auto domain : {&Crowding::region, &Crowding::zone}) {
    for (std::span<const NodeId> first = order; has_sites && !first.empty(); first = first.first(first.size() - 1)) {
      if (survives_loss(topology, first, domain)) return {first.begin(), first.end()};
    }
  }
  return chosen;
}

}  // namespace flux::ctrl
