// The sentence that says how the cluster is, and which failure it survives.
#include <fmt/core.h>

#include <algorithm>
#include <map>
#include <set>

#include "doctor/quorum.h"
#include "doctor/rules.h"
#include "doctor/wording.h"

namespace flux::doctor {
namespace {

// How many more nodes every group can lose, whichever they are, once `lost` are gone. Negative: a group has stopped.
int64_t spare_nodes(const Facts& facts, const NodeSet& lost) {
  int64_t spare = std::ssize(facts.nodes);
  for (const api::GroupView& group : facts.cluster.groups) {
    if (!is_alive(group)) continue;
    const Quorum quorum(facts.cluster, facts.nodes, group);
    spare = std::min({spare, quorum.spare_voters(lost), quorum.spare_standbys(lost)});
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
  // Each group exchanges its members at a moment of its own, and the controller hears of that later.
  const auto switches_over = [](const api::PlanView& plan) {
    return plan.kind == "promote" && plan.state != "done" && plan.state != "cancelled" && plan.state != "failed";
  };
  if (std::ranges::any_of(facts.cluster.plans, switches_over))
    return "but needs its voters and standbys until their switchover has ended";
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
  if (spare < 0) return "but too few nodes can store new data";
  std::vector<NodeId> needed;
  for (const api::NodeAnswer& node : facts.nodes) {
    if (node.answers && spare_nodes(facts, {node.node}) < 0) needed.push_back(node.node);
  }
  const bool has_standbys = std::ranges::all_of(facts.cluster.groups, [&](const api::GroupView& group) {
    return !is_alive(group) ||
           !Quorum(facts.cluster, facts.nodes, group).able(standbys_of(facts.cluster, group), {}).empty();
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
