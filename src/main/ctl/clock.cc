// The command clock repair: sets back the clocks of groups that are far ahead.
#include <fmt/format.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "main/ctl/change.h"

namespace flux::main::ctl {
namespace {

struct Repair {
  bool was_needed = false;
  uint64_t version = 0;  // of the group
};

// `raise_to`: see kv::RepairClock.
Result<Repair> repair_group(const Common& common, uint64_t group, uint64_t raise_to) {
  const std::string request = json::serialize(json::object{{"group", group}, {"raise_to", raise_to}});
  for (bool has_worked = false;; has_worked = true) {
    FLUX_TRY(const std::string body, ask(common, "POST", "/cluster/clock/repair", request));
    FLUX_TRY(const json::object answer, parse_object(body));
    if (flag(answer, "done")) return Repair{.was_needed = has_worked, .version = number(answer, "version")};
  }
}

// Only a node with a replica can repair a group. The endpoints come first, because the addresses that nodes announce
// may not be reachable from here.
Result<Repair> repair_at_any_replica(Common common, const json::object& view, const json::object& group,
                                     uint64_t raise_to) {
  const uint64_t id = number(group, "id");
  Result<Repair> repair = repair_group(common, id, raise_to);
  std::string problems = repair.status().message();
  for (const json::value& voter : list(group, "voters")) {
    const json::object* const node = with_id(list(view, "nodes"), voter.to_number<uint64_t>());
    if (repair.ok() || node == nullptr) continue;
    common.endpoints = text(*node, "http_address");
    repair = repair_group(common, id, raise_to);
    if (!repair.ok()) problems += fmt::format("; at {}: {}", text(*node, "name"), repair.status().message());
  }
  if (repair.ok()) return repair;
  return Status(repair.status().code(), problems).with(fmt::format("group {}", id));
}

Status repair_clocks(const Common& common) {
  FLUX_TRY(const json::object view, cluster_view(common));
  Rows rows = {{"GROUP", "CLOCK"}};
  json::array groups;
  std::vector<std::pair<const json::object*, uint64_t>> versions;
  uint64_t newest = 0;
  for (const json::value& each : list(view, "groups")) {
    const json::object& group = each.as_object();
    const uint64_t id = number(group, "id");
    if (id == 0 || text(group, "state") == "gone") continue;
    FLUX_TRY(const Repair repair, repair_at_any_replica(common, view, group, 0));
    rows.push_back({std::to_string(id), repair.was_needed ? "repaired" : "not ahead of its leader"});
    groups.push_back(json::object{{"id", id}, {"repaired", repair.was_needed}});
    versions.emplace_back(&group, repair.version);
    newest = std::max(newest, repair.version);
  }
  // A feed waits for the group whose version is behind.
  for (const auto& [group, version] : versions) {
    if (version < newest) FLUX_RETURN_IF_ERROR(repair_at_any_replica(common, view, *group, newest).status());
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
