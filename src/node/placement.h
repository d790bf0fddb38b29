// The Placement that a cluster state gives.
#pragma once

#include <memory>

#include "node/control/cluster_state.h"
#include "node/replica/txn_host.h"

namespace flux::node {

std::shared_ptr<const Placement> placement_of(const ClusterState& state);

}  // namespace flux::node
