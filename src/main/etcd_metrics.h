// The metrics of a node's disk, peers and process, under the names that etcd's alert rules and dashboards read.
#pragma once

#include <map>
#include <mutex>

#include "node/node.h"
#include "server/http/metrics.h"

namespace flux::main {

// Thread-safe.
class EtcdNodeMetrics {
 public:
  // Each call adds the newest round trip to each peer to its histogram.
  void add(server::http::MetricsBuilder& builder, const node::NodeStats& node);

 private:
  std::mutex mutex_;
  std::map<NodeId, server::RequestTimes> round_trips_;  // guarded by mutex_
};

}  // namespace flux::main
