// The commands of the family upgrade: status and finalize.
#include <fmt/format.h>

#include <algorithm>
#include <chrono>

#include "main/ctl/change.h"

namespace flux::main::ctl {
namespace {

// A node waits for all others twice, and for the controller twice, before it answers a request to finalize.
constexpr double kFinalizeSeconds = 30;
constexpr std::chrono::seconds kGroupsWait(30);
constexpr Millis kGroupsPause(100);

// Asks the first endpoint that knows upgrades, and leaves only that one in `common`: the others may run an old release.
Result<api::UpgradeStatus> upgrade_status(Common& common) {
  FLUX_TRY(const std::vector<env::Address> endpoints, parse_endpoints(common.endpoints));
  Status last(ErrorCode::kUnavailable, "no endpoint was given");
  for (const env::Address& endpoint : endpoints) {
    common.endpoints = endpoint.to_string();
    const Result<std::string> answer = ask(common, "GET", "/cluster/upgrade", "");
    if (answer.ok()) return admin::parse_answer<api::UpgradeStatus>(*answer);
    last = answer.status();
    if (!last.message().starts_with("there is nothing at")) continue;
    last = {ErrorCode::kUnsupported,
            fmt::format("{} is not a node of release 0.2.0 or later, and older nodes have at most cluster version 1; "
                        "name an upgraded node in --endpoints",
                        common.endpoints)};
  }
  return last;
}

std::string groups_behind(const api::UpgradeStatus& status) {
  std::vector<GroupId> ids;
  for (const auto& [id, version] : status.groups) {
    if (version < status.cluster_version) ids.push_back(id);
  }
  return fmt::format("{}", fmt::join(ids, ", "));
}

// One sentence on the state of the upgrade and the next step.
std::string upgrade_advice(const api::UpgradeStatus& status) {
  const std::string_view state = status.state();
  if (state == "finalized") return "The upgrade is finalized.";
  if (state == "finalizing") {
    return fmt::format("These groups are not known to have logged it; each needs a quorum: {}.", groups_behind(status));
  }
  const bool is_pinned = std::ranges::any_of(status.nodes, [&](const api::NodeVersions& node) {
    return node.versions && node.versions->min > status.cluster_version;
  });
  const ClusterVersion target = status.target_version;
  const std::string next =
      state == "ready"
          ? fmt::format("All nodes support version {}; raise it with 'fluxctl upgrade finalize --yes'.", target)
          : fmt::format("Version {} needs every node.", target);
  if (is_pinned) return next + " There is no way back to the old release.";
  // A finalize that was interrupted may have pinned just the node that does not answer.
  const auto answers = [](const api::NodeVersions& node) { return node.versions.has_value(); };
  return next + (std::ranges::all_of(status.nodes, answers)
                     ? " Nodes can still go back to the old release."
                     : " The nodes that answer can go back, unless a finalize was interrupted.");
}

Status print_upgrade(const Common& common, const api::UpgradeStatus& status) {
  if (common.format() == Format::kJson) return show_json(admin::to_json(status));
  fmt::print("Cluster version {}. {}\n\n", status.cluster_version, upgrade_advice(status));
  const auto shown = [](const std::string& content) { return content.empty() ? "-" : escape(content); };
  Rows rows = {{"ID", "NAME", "RELEASE", "VERSIONS", "OBSTACLE"}};
  for (const api::NodeVersions& node : status.nodes) {
    std::string versions = node.versions ? cell(node.versions->min) : "-";
    if (node.versions && node.versions->max != node.versions->min) versions += "-" + cell(node.versions->max);
    rows.push_back({cell(node.id), shown(node.name), shown(node.release), versions, shown(node.obstacle)});
  }
  print_table(rows);
  return {};
}

Status show_upgrade(Common common) {
  FLUX_TRY(const api::UpgradeStatus status, upgrade_status(common));
  return print_upgrade(common, status);
}

Status await_groups(Common& common) {
  api::UpgradeStatus status;
  const Status waited =
      wait_until({.pause = kGroupsPause, .limit = kGroupsWait, .quiet = Micros(0)}, [&]() -> Obstacle {
        FLUX_TRY(status, upgrade_status(common));
        return status.state() == "finalized" ? ""
                                             : "these groups have not logged the version: " + groups_behind(status);
      });
  if (waited.code() != ErrorCode::kTimeout) return waited.ok() ? print_upgrade(common, status) : waited;
  return {ErrorCode::kUnavailable,
          fmt::format("the cluster has version {}; these groups log it by themselves once they have a quorum: {}",
                      status.cluster_version, groups_behind(status))};
}

Status finalize_upgrade(Common common, bool yes) {
  FLUX_TRY(const api::UpgradeStatus status, upgrade_status(common));
  if (status.cluster_version >= status.target_version) return await_groups(common);
  if (!yes) {
    FLUX_RETURN_IF_ERROR(print_upgrade(common, status));
    return {ErrorCode::kPrecondition,
            fmt::format("this raises the cluster version to {}, and older releases can then neither open the data nor "
                        "join. Nothing was changed; add --yes to do it",
                        status.target_version)};
  }
  common.timeout_seconds = std::max(common.timeout_seconds, kFinalizeSeconds);
  FLUX_RETURN_IF_ERROR(ask(common, "POST", "/cluster/upgrade/finalize", "{}").status());
  return await_groups(common);
}

}  // namespace

void add_upgrade_commands(CLI::App& app, const Common& common, Run& run) {
  CLI::App& family = *app.add_subcommand("upgrade", "Show or raise the cluster version");
  family.require_subcommand(1);
  add_command(family, run, "status", "Show the cluster version, and the versions that each node supports",
              [&common] { return show_upgrade(common); });
  auto yes = std::make_shared<bool>(false);
  add_command(family, run, "finalize", "Raise the cluster version once all nodes run the new release", [&common, yes] {
    return finalize_upgrade(common, *yes);
  })->add_flag("--yes", *yes, "Do it, although there is no way back to the old release afterwards");
}

}  // namespace flux::main::ctl
