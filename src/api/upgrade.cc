#include "api/upgrade.h"

#include <fmt/format.h>

#include <algorithm>

namespace flux::api {

Status UpgradeStatus::check_nodes() const {
  std::vector<std::string> obstacles;
  for (const NodeVersions& node : nodes) {
    if (!node.obstacle.empty())
      obstacles.push_back(fmt::format("node {} ('{}') {}", node.id, node.name, node.obstacle));
  }
  if (obstacles.empty()) return {};
  return {ErrorCode::kPrecondition, fmt::format("{}", fmt::join(obstacles, "; "))};
}

std::string_view UpgradeStatus::state() const {
  if (cluster_version < target_version) return check_nodes().ok() ? "ready" : "mixed";
  const auto has_logged = [this](const auto& group) { return group.second >= cluster_version; };
  return std::all_of(groups.begin(), groups.end(), has_logged) ? "finalized" : "finalizing";
}

}  // namespace flux::api
