// The command clock repair: sets back the clocks of groups that are far ahead.
#include <fmt/format.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "main/ctl/change.h"

namespace flux::main::ctl {
namespace {

// Repeats the step until nothing is left to do. `has_worked` is true if any step has worked.
Result<api::RepairStep> repair_group(const Common& common, const admin::RepairClock& request) {
  for (bool has_worked = false;; has_worked = true) {
    FLUX_TRY(const std::string body,
             ask(common, "POST", "/cluster/clock/repair", json::serialize(admin::to_json(request))));
    FLUX_TRY(const api::RepairStep step, admin::parse_answer<api::RepairStep>(body));
    if (!step.has_worked) return api::RepairStep{.has_worked = has_worked, .version = step.version};
  }
}

// Only a node with a replica can repair a group. The endpoints come first, because the addresses that nodes announce
// may not be reachable from here.
Result<api::RepairStep> repair_at_any_replica(Common common, const api::ClusterView& view, const api::GroupView& group,
                                              Version raise_to) {
  Result<api::RepairStep> repair = repair_group(common, {group.id, raise_to});
  std::string problems = repair.status().message();
  for (const NodeId voter : group.voters) {
    const api::NodeView* const node = with_id(view.nodes, voter);
    if (repair.ok() || node == nullptr) continue;
    common.endpoints = http_address(node->record);
    repair = repair_group(common, {group.id, raise_to});
    if (!repair.ok()) problems += fmt::format("; at {}: {}", node->record.name, repair.status().message());
  }
  if (repair.ok()) return repair;
  return Status(repair.status().code(), problems).with(fmt::format("group {}", group.id));
}

Status repair_clocks(const Common& common) {
  FLUX_TRY(const api::ClusterView view, cluster_view(common));
  Rows rows = {{"GROUP", "CLOCK"}};
  json::array groups;
  std::vector<std::pair<const api::GroupView*, Version>> versions;
  Version newest;
  for (const api::GroupView& group : view.groups) {
    if (group.id == kControlGroup || group.state == "gone") continue;
    FLUX_TRY(const api::RepairStep repair, repair_at_any_replica(common, view, group, Version()));
    rows.push_back({cell(group.id), repair.has_worked ? "repaired" : "not ahead of its leader"});
    groups.push_back(json::object{{"id", group.id.value()}, {"repaired", repair.has_worked}});
    versions.emplace_back(&group, repair.version);
    newest = std::max(newest, repair.version);
  }
  // A feed waits for the group whose version is behind.
  for (const auto& [group, version] : versions) {
    if (version < newest) FLUX_RETURN_IF_ERROR(repair_at_any_replica(common, view, *group, newest).status());
  }
  if (common.format() == Format::kJson) return show_json(json::object{{"groups", std::move(groups)}});
  print_table(rows);
  return {};
}

}  // namespace

void add_clock_commands(CLI::App& app, const Common& common, Run& run) {
  CLI::App& family = *app.add_subcommand("clock", "Repair the clock that decides when keys expire");
  family.require_subcommand(1);
  add_command(family, run, "repair", "Set the cluster's clock back to that of the nodes, after they were far ahead",
              [&common] { return repair_clocks(common); });
}

}  // namespace flux::main::ctl
