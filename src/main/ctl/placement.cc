// The commands placement prefer-leaders and placement check.
#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>

#include "main/ctl/change.h"

namespace flux::main::ctl {
namespace {

struct PlacementFlags {
  std::vector<std::string> regions;
  bool prefers_none = false;
  std::string without;
  ChangeOptions change;
};

// The nodes of each region and zone, by names such as "region=east" and "zone=east/e1".
using Sites = std::map<std::string, std::set<NodeId>>;

Status prefer_leaders(const Common& common, const PlacementFlags& flags) {
  if (flags.regions.empty() && !flags.prefers_none) {
    return {ErrorCode::kInvalidArgument, "name the regions, the best first, or end the preference with --none"};
  }
  return change(common, api::PreferLeaders{flags.regions}, flags.change,
                flags.prefers_none ? "Leaders may be in any region."
                                   : fmt::format("Leaders move to {}.", fmt::join(flags.regions, ", or else to ")));
}

Sites sites_of(const api::ClusterView& view) {
  Sites sites;
  for (const api::NodeView& node : view.nodes) {
    const auto& [region, zone] = node.site;
    if (node.state == "removed") continue;
    if (!region.empty()) sites["region=" + region].insert(node.record.id);
    if (!zone.empty())
      sites[fmt::format("zone={}{}{}", region, region.empty() ? "" : "/", zone)].insert(node.record.id);
  }
  return sites;
}

// No placement survives the loss of the only region, so that one is left out if it has zones.
Result<Sites> sites_to_check(const api::ClusterView& view, const std::string& without) {
  const Sites all = sites_of(view);
  if (all.empty())
    return Status(ErrorCode::kPrecondition, "no node has a site; start the nodes with --region or --zone");
  const auto is_region = [](const auto& site) { return site.first.starts_with("region="); };
  const bool skips_region = std::ranges::count_if(all, is_region) == 1 && all.size() > 1;
  constexpr std::string_view kZone = "zone=";
  Sites chosen;
  std::vector<std::string> names;
  for (const auto& site : all) {
    const bool is_named = site.first == without ||
                          (without.starts_with(kZone) && site.first.ends_with("/" + without.substr(kZone.size())));
    if (without.empty() ? !(skips_region && is_region(site)) : is_named) chosen.insert(site);
    names.push_back(site.first);
  }
  if (!chosen.empty()) return chosen;
  return Status(ErrorCode::kNotFound,
                fmt::format("no node is in '{}'; --without takes one of {}", escape(without), fmt::join(names, ", ")));
}

// Why the group stops without these nodes; empty if it does not.
std::string why_group_stops(const api::ClusterView& view, const api::GroupView& group, const std::set<NodeId>& gone) {
  const auto remains = [&](NodeId id) { return !gone.contains(id); };
  const auto voters_left = static_cast<size_t>(std::ranges::count_if(group.voters, remains));
  if (2 * voters_left <= group.voters.size())
    return fmt::format("{} of {} voters remain", voters_left, group.voters.size());
  size_t standbys = 0, standbys_left = 0;
  for (const NodeId id : group.learners) {
    const api::NodeView* const node = with_id(view.nodes, id);
    if (node == nullptr || node->role != api::NodeRole::kStandby) continue;
    ++standbys;
    if (remains(id)) ++standbys_left;
  }
  const bool needs_one = view.mode == ReplicationMode::kSemi || view.fence_after_ms != 0;
  const size_t needed = view.mode == ReplicationMode::kFull ? standbys : needs_one ? 1 : 0;
  if (standbys_left >= needed) return "";
  return fmt::format("{} of {} standbys remain, and the mode needs {}", standbys_left, standbys, needed);
}

Status check_placement(const Common& common, const PlacementFlags& flags) {
  FLUX_TRY(const api::ClusterView view, cluster_view(common));
  FLUX_TRY(const Sites sites, sites_to_check(view, flags.without));
  Rows rows = {{"WITHOUT", "GROUP", "STOPS BECAUSE"}};
  json::array stops;
  std::vector<std::string> checked;
  for (const auto& [site, nodes] : sites) {
    checked.push_back(site);
    for (const api::GroupView& group : view.groups) {
      const std::string why = group.state == "gone" ? "" : why_group_stops(view, group, nodes);
      if (why.empty()) continue;
      rows.push_back({site, cell(group.id), why});
      stops.push_back(json::object{{"without", site}, {"group", group.id.value()}, {"reason", why}});
    }
  }
  if (common.format() == Format::kJson) {
    fmt::print("{}\n", json::serialize(
                           json::object{{"checked", json::array(checked.begin(), checked.end())}, {"stops", stops}}));
  } else if (stops.empty()) {
    fmt::print("Every group serves without any one of: {}.\n", fmt::join(checked, ", "));
  } else {
    print_table(rows);
  }
  if (stops.empty()) return {};
  std::fflush(stdout);
  return {ErrorCode::kPrecondition,
          "the loss of one site would stop these groups until an operator acts; to avoid that, spread the voters over "
          "three "
          "sites"};
}

}  // namespace

void add_placement_commands(CLI::App& app, const Common& common, Run& run) {
  auto flags = std::make_shared<PlacementFlags>();
  CLI::App& family = *app.add_subcommand("placement", "Check and steer how groups lie in regions and zones");
  family.require_subcommand(1);

  CLI::App& prefer = *add_command(family, run, api::PreferLeaders(), flags->change,
                                  [&common, flags] { return prefer_leaders(common, *flags); });
  CLI::Option* const regions =
      prefer.add_option("regions", flags->regions, "The best first, separated by commas")->delimiter(',');
  prefer.add_flag("--none", flags->prefers_none, "End the preference")->excludes(regions);

  add_command(family, run, "check",
              "List the groups that the loss of one zone or region would stop; exit with 1 if any",
              [&common, flags] { return check_placement(common, *flags); })
      ->add_option("--without", flags->without, "Check only zone=NAME or region=NAME")
      ->type_name("SITE");
}

}  // namespace flux::main::ctl
