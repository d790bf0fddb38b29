// The state of an upgrade, as operators see it (docs/operations/upgrade.md).
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/cluster_version.h"

namespace flux::api {

struct NodeVersions {
  NodeId id;
  std::string name;
  std::string release;  // empty: not known
  // From the version that its data directory is pinned to, up to the newest of its binary. None: it does not answer.
  std::optional<VersionRange> versions;
  std::string obstacle;  // why the node keeps the upgrade from being finalized, and what helps; empty: it does not
};

struct UpgradeStatus {
  ClusterVersion cluster_version;  // committed by the controller
  ClusterVersion target_version;   // the newest one of the node that was asked
  std::vector<NodeVersions> nodes;
  // The version in the log of each group. None: no node that has a replica has told it.
  std::map<GroupId, std::optional<ClusterVersion>> groups;

  // kPrecondition with the obstacles of all nodes, if there are any.
  Status check_nodes() const;
  // "mixed": a node has an obstacle. "ready": finalize can begin. "finalizing": the controller has the target version,
  // but a group may not. "finalized": all groups have it.
  std::string_view state() const;
};

}  // namespace flux::api
