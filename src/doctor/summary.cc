// The sentence that says how the cluster is, and which failure it survives.
#include <fmt/core.h>

#include <algorithm>
#include <map>
#include <set>

#include "doctor/rules.h"
#include "doctor/wording.h"

namespace flux::doctor {
namespace {

using NodeSet = std::set<NodeId>;

// The nodes whose replicas of the group run, without those that are `lost`.
size_t running(const Facts& facts, GroupId group, const std::vector<NodeId>& nodes, const NodeSet& lost) {
  return static_cast<size_t>(std::ranges::count_if(facts.nodes, [&](const api::NodeAnswer& each) {
    const bool has_halted = each.report && each.report->halted.contains(group);
    return each.answers && !has_halted && !lost.contains(each.node) && std::ranges::count(nodes, each.node) > 0;
  }));
}

// How many more nodes every group can lose, whichever they are, once `lost` are gone. Negative: a group has stopped.
int64_t spare_nodes(const Facts& facts, const NodeSet& lost) {
  const api::ClusterView& cluster = facts.cluster;
  const bool needs_one_standby = cluster.mode == ReplicationMode::kSemi || cluster.fence_after_ms != 0;
  auto spare = static_cast<int64_t>(facts.nodes.size());
  for (const api::GroupView& group : cluster.groups) {
    if (!is_alive(group)) continue;
    const auto need = [&](const std::vector<NodeId>& nodes, size_t needed) {
      spare =
          std::min(spare, static_cast<int64_t>(running(facts, group.id, nodes, lost)) - static_cast<int64_t>(needed));
    };
    need(group.voters, group.voters.size() / 2 + 1);
    const std::vector<NodeId> standbys = standbys_of(facts.cluster, group);
    if (standbys.empty()) continue;
    if (cluster.mode == ReplicationMode::kFull) need(standbys, standbys.size());
    if (needs_one_standby) need(standbys, 1);
  }
  return spare;
}

// `site_of` returns the name of a node's region or zone; empty if it has none.
template <typename SiteOf>
bool survives_any_site(const Facts& facts, SiteOf site_of) {
  std::map<std::string, NodeSet> sites;
  for (const api::NodeView& node : facts.cluster.nodes) {
    if (node.state != "removed") sites[site_of(node.site)].insert(node.record.id);
  }
  // A node without a site may stand anywhere.
  if (sites.empty() || sites.contains("")) return false;
  return std::ranges::all_of(sites, [&](const auto& site) { return spare_nodes(facts, site.second) >= 0; });
}

std::string what_it_survives(const Facts& facts) {
  const int64_t spare = spare_nodes(facts, {});
  if (spare > 0) {
    if (survives_any_site(facts, [](const api::Site& site) { return site.region; })) {
      return "and survives the loss of any one region";
    }
    const auto zone_of = [](const api::Site& site) { return site.zone.empty() ? "" : site.region + "/" + site.zone; };
    if (survives_any_site(facts, zone_of)) return "and survives the loss of any one zone";
    return spare == 1 ? "and survives the loss of any one node"
                      : fmt::format("and survives the loss of any {} nodes", spare);
  }
  std::vector<NodeId> needed;
  for (const api::NodeAnswer& node : facts.nodes) {
    if (node.answers && spare_nodes(facts, {node.node}) < 0) needed.push_back(node.node);
  }
  const bool has_standbys = std::ranges::all_of(facts.cluster.groups, [&](const api::GroupView& group) {
    return !is_alive(group) || running(facts, group.id, standbys_of(facts.cluster, group), {}) > 0;
  });
  return fmt::format("but stops if {}{} fails{}", needed.size() > 1 ? "one of " : "", listed(facts, needed),
                     has_standbys ? ", until an operator promotes a standby or changes the mode" : "");
}

}  // namespace

std::string summarize(const Facts& facts, const Diagnosis& diagnosis) {
  if (diagnosis.state == State::kUnavailable) {
    const Finding& first = diagnosis.findings.front();
    std::string why = first.title;
    if (why.starts_with("Group") || why.starts_with("The ")) why[0] = static_cast<char>(why[0] - 'A' + 'a');
    return fmt::format("The cluster cannot serve all requests: {}.", why);
  }
  std::vector<NodeId> silent;
  for (const api::NodeAnswer& node : facts.nodes) {
    if (!node.answers) silent.push_back(node.node);
  }
  const std::string how = diagnosis.state == State::kWell ? "is well"
                          : silent.empty()                ? "serves all keys with a critical finding"
                                                          : "serves all keys without " + listed(facts, silent);
  return fmt::format("The cluster {}, {}.", how, what_it_survives(facts));
}

}  // namespace flux::doctor
