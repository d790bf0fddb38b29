// The command clock repair: sets back the clocks of groups that are far ahead.
#include <fmt/format.h>

#include "main/ctl/change.h"

namespace flux::main::ctl {
namespace {

// Returns whether the clock needed a repair.
Result<bool> repair_group(const Common& common, uint64_t group) {
  const std::string request = json::serialize(json::object{{"group", group}});
  for (bool has_worked = false;; has_worked = true) {
    FLUX_TRY(const std::string body, ask(common, "POST", "/cluster/clock/repair", request));
    FLUX_TRY(const json::object answer, parse_object(body));
    if (flag(answer, "done")) return has_worked;
  }
}

// Only a node with a replica can repair a group. The endpoints come first, because the addresses that nodes announce
// may not be reachable from here.
Result<bool> repair_at_any_replica(Common common, const json::object& view, const json::object& group) {
  Result<bool> has_worked = repair_group(common, number(group, "id"));
  std::string problems = has_worked.status().message();
  for (const json::value& voter : list(group, "voters")) {
    const json::object* const node = with_id(list(view, "nodes"), voter.to_number<uint64_t>());
    if (has_worked.ok() || node == nullptr) continue;
    common.endpoints = text(*node, "http_address");
    has_worked = repair_group(common, number(group, "id"));
    if (!has_worked.ok()) problems += fmt::format("; at {}: {}", text(*node, "name"), has_worked.status().message());
  }
  if (has_worked.ok()) return has_worked;
  return Status(has_worked.status().code(), problems);
}

Status repair_clocks(const Common& common) {
  FLUX_TRY(const json::object view, cluster_view(common));
  Rows rows = {{"GROUP", "CLOCK"}};
  json::array groups;
  for (const json::value& each : list(view, "groups")) {
    const json::object& group = each.as_object();
    const uint64_t id = number(group, "id");
    if (id == 0 || text(group, "state") == "gone") continue;
    Result<bool> has_worked = repair_at_any_replica(common, view, group);
    if (!has_worked.ok()) return std::move(has_worked).status().with(fmt::format("group {}", id));
    rows.push_back({std::to_string(id), *has_worked ? "repaired" : "not ahead of its leader"});
    groups.push_back(json::object{{"id", id}, {"repaired", *has_worked}});
  }
  if (common.format() == Format::kJson) {
    fmt::print("{}\n", json::serialize(json::object{{"groups", std::move(groups)}}));
  } else {
    print_table(rows);
  }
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
