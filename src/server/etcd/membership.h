// Tells which nodes are learners to clients of etcd.
#pragma once

#include <algorithm>

#include "api/cluster.h"

namespace flux::server::etcd {

// A new voter is a learner until the groups have given it its votes. Before that, the cluster cannot spare another one.
inline bool is_learner(const api::ClusterView& cluster, const api::NodeView& node) {
  const auto adds_node = [&](const api::StepView& step) {
    return step.phase != "done" && step.added == node.record.id;
  };
  const auto promotes_node = [&](const api::PlanView& plan) {
    return plan.kind == "change_role" && plan.state != "cancelled" && std::ranges::any_of(plan.steps, adds_node);
  };
  return node.role != api::NodeRole::kVoter || std::ranges::any_of(cluster.plans, promotes_node);
}

}  // namespace flux::server::etcd
