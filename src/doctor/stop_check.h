// Decides whether the cluster serves all requests without a node. Pure.
#pragma once

#include <map>
#include <span>
#include <string>
#include <vector>

#include "api/cluster.h"
#include "api/replication.h"

namespace flux::doctor {

// The node can stop if both are empty.
struct StopVerdict {
  std::vector<std::string> waits_for;  // obstacles that pass when other nodes are ready
  std::vector<std::string> pauses;     // obstacles that only an operator can remove
};

// `problems` has each node that was examined, with the reason why it is not ready, or an empty text.
StopVerdict judge_stop(const api::ClusterView& cluster, std::span<const api::GroupReplication> leaders,
                       const std::map<NodeId, std::string>& problems, NodeId stopped);

}  // namespace flux::doctor
