#include "ctrl/group_placer.h"

#include <algorithm>
#include <optional>

#include "ctrl/placement.h"

namespace flux::ctrl {

GroupPlacer::GroupPlacer(const Config& config, const std::set<NodeId>& silent, const api::Topology& topology)
    : topology_(topology) {
  for (const auto& [id, node] : config.nodes) {
    const Share none{.cores = node.cores, .node = id};
    loads_[id] = {.replicas = none, .leaders = none};
  }
  for (const auto& [id, group] : config.groups) {
    for (const NodeId node : group.voters) ++loads_[node].replicas.count;
    for (const NodeId node : group.learners) ++loads_[node].replicas.count;
    if (group.alive()) ++loads_[group.leader].leaders.count;
  }
  for (const auto& [id, node] : config.nodes) {
    if (node.state != NodeState::kActive || silent.contains(id) || !topology.votes(id)) continue;
    const api::Site& site = topology.site_of(id);
    Load& load = loads_.at(id);
    load.peers = &candidates_[{!config.keyspaces.empty() && !node.announced, site.region, site.zone}];
    load.peers->insert(load.replicas);
  }
}

std::set<NodeId> GroupPlacer::choose_voters(size_t count) const {
  std::set<NodeId> chosen;
  while (chosen.size() < count) {
    std::optional<std::tuple<bool, Crowding, Share>> best;
    for (const auto& [kind, peers] : candidates_) {
      const auto next = std::ranges::find_if(peers, [&](const Share& each) { return !chosen.contains(each.node); });
      if (next == peers.end()) continue;
      const std::tuple cost(std::get<bool>(kind), crowding_of(topology_, next->node, chosen), *next);
      if (!best || cost < *best) best = cost;
    }
    if (!best) break;
    chosen.insert(std::get<Share>(*best).node);
  }
  return chosen;
}

NodeId GroupPlacer::add(const std::set<NodeId>& voters) {
  Share* leader = &loads_.at(*voters.begin()).leaders;
  for (const NodeId node : voters) {
    Load& load = loads_.at(node);
    if (load.peers != nullptr) load.peers->erase(load.replicas);
    ++load.replicas.count;
    if (load.peers != nullptr) load.peers->insert(load.replicas);
    if (load.leaders < *leader) leader = &load.leaders;
  }
  ++leader->count;
  return leader->node;
}

}  // namespace flux::ctrl
