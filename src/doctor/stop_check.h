// Decides whether the cluster serves all requests without a node. Pure.
#pragma once

#include <span>
#include <string>
#include <vector>

#include "api/cluster.h"
#include "api/survey.h"

namespace flux::doctor {

// The node can stop if both are empty.
struct StopVerdict {
  std::vector<std::string> waits_for;  // obstacles that pass when other nodes are ready
  std::vector<std::string> pauses;     // obstacles that only an operator can remove
};

// The reports must tell whether their nodes are ready.
StopVerdict judge_stop(const api::ClusterView& cluster, std::span<const api::NodeAnswer> nodes, NodeId stopped);

}  // namespace flux::doctor
