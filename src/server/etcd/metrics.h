// The metrics of a door under etcd's names, which its alert rules and dashboards read. The node's own are at its HTTP
// door.
#pragma once

#include "server/etcd/context.h"

namespace flux::server::etcd {

// Returns them in the text format of Prometheus.
std::string metrics_of(const Context& context, const api::NodeStatus& node);

}  // namespace flux::server::etcd
