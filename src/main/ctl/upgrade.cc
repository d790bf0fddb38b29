// The commands of the family upgrade: status and finalize.
#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <thread>

#include "main/ctl/change.h"

namespace flux::main::ctl {
namespace {

// A node waits for all others twice, and for the controller twice, before it answers a request to finalize.
constexpr double kFinalizeSeconds = 30;
constexpr std::chrono::seconds kGroupsWait(30);
constexpr Millis kGroupsPause(100);

// Asks the first endpoint that knows upgrades, and leaves only that one in `common`: the others may run an old release.
Result<json::object> upgrade_status(Common& common) {
  FLUX_TRY(const std::vector<env::Address> endpoints, parse_endpoints(common.endpoints));
  Status last(ErrorCode::kUnavailable, "no endpoint was given");
  for (const env::Address& endpoint : endpoints) {
    common.endpoints = endpoint.to_string();
    const Result<std::string> answer = ask(common, "GET", "/cluster/upgrade", "");
    if (answer.ok()) return parse_object(*answer);
    last = answer.status();
    if (!last.message().starts_with("there is nothing at")) continue;
    last = {ErrorCode::kUnsupported,
            fmt::format("{} is not a node of release 0.2.0 or later, and older nodes have at most cluster version 1; "
                        "name an upgraded node in --endpoints",
                        common.endpoints)};
  }
  return last;
}

std::string groups_behind(const json::object& status) {
  std::vector<uint64_t> ids;
  for (const json::value& each : list(status, "groups")) {
    const json::object& group = each.as_object();
    if (number(group, "version") < number(status, "cluster_version")) ids.push_back(number(group, "id"));
  }
  return fmt::format("{}", fmt::join(ids, ", "));
}

// One sentence on the state of the upgrade and the next step.
std::string upgrade_advice(const json::object& status) {
  const std::string state = text(status, "state");
  if (state == "finalized") return "The upgrade is finalized.";
  if (state == "finalizing") {
    return fmt::format("These groups are not known to have logged it; each needs a quorum: {}.", groups_behind(status));
  }
  const json::array& nodes = list(status, "nodes");
  const bool is_pinned = std::any_of(nodes.begin(), nodes.end(), [&](const json::value& node) {
    return number(node.as_object(), "version_min") > number(status, "cluster_version");
  });
  const uint64_t target = number(status, "target_version");
  const std::string next =
      state == "ready"
          ? fmt::format("All nodes support version {}; raise it with 'fluxctl upgrade finalize --yes'.", target)
          : fmt::format("Version {} needs every node.", target);
  if (is_pinned) return next + " There is no way back to the old release.";
  // A finalize that was interrupted may have pinned just the node that does not answer.
  const auto answers = [](const json::value& node) { return flag(node.as_object(), "answers"); };
  return next + (std::all_of(nodes.begin(), nodes.end(), answers)
                     ? " Nodes can still go back to the old release."
                     : " The nodes that answer can go back, unless a finalize was interrupted.");
}

void print_upgrade(const Common& common, const json::object& status) {
  if (common.format() == Format::kJson) return fmt::print("{}\n", json::serialize(status));
  fmt::print("Cluster version {}. {}\n\n", number(status, "cluster_version"), upgrade_advice(status));
  const auto cell = [](const std::string& content) { return content.empty() ? "-" : escape(content); };
  Rows rows = {{"ID", "NAME", "RELEASE", "VERSIONS", "OBSTACLE"}};
  for (const json::value& each : list(status, "nodes")) {
    const json::object& node = each.as_object();
    const uint64_t min = number(node, "version_min"), max = number(node, "version_max");
    const std::string versions = min == max ? std::to_string(min) : fmt::format("{}-{}", min, max);
    rows.push_back({text(node, "id"), cell(text(node, "name")), cell(text(node, "release")),
                    flag(node, "answers") ? versions : "-", cell(text(node, "obstacle"))});
  }
  print_table(rows);
}

Status show_upgrade(Common common) {
  FLUX_TRY(const json::object status, upgrade_status(common));
  print_upgrade(common, status);
  return {};
}

Status await_groups(Common& common) {
  const auto deadline = std::chrono::steady_clock::now() + kGroupsWait;
  std::string shown;
  while (true) {
    FLUX_TRY(const json::object status, upgrade_status(common));
    if (text(status, "state") == "finalized") return print_upgrade(common, status), Status();
    const std::string behind = groups_behind(status);
    if (std::chrono::steady_clock::now() >= deadline) {
      return {ErrorCode::kUnavailable,
              fmt::format("the cluster has version {}; these groups log it by themselves once they have a quorum: {}",
                          number(status, "cluster_version"), behind)};
    }
    if (std::exchange(shown, behind) != behind) fmt::print(stderr, "waiting for groups {}\n", behind);
    std::this_thread::sleep_for(kGroupsPause);
  }
}

Status finalize_upgrade(Common common, bool yes) {
  FLUX_TRY(const json::object status, upgrade_status(common));
  if (number(status, "cluster_version") >= number(status, "target_version")) return await_groups(common);
  if (!yes) {
    print_upgrade(common, status);
    return {ErrorCode::kPrecondition,
            fmt::format("this raises the cluster version to {}, and older releases can then neither open the data nor "
                        "join. Nothing was changed; add --yes to do it",
                        number(status, "target_version"))};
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
