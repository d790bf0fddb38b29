// Places many new groups, one after the other. It chooses as choose_nodes() and choose_leader() would, but counts the
// replicas of the configuration only once. Pure; not thread-safe.
#pragma once

#include <map>
#include <set>
#include <string>
#include <tuple>

#include "api/topology.h"
#include "ctrl/config.h"

namespace flux::ctrl {

class GroupPlacer {
 public:
  // The topology must outlive the placer.
  GroupPlacer(const Config& config, const std::set<NodeId>& silent, const api::Topology& topology);

  // Fewer than `count` if there are no more.
  std::set<NodeId> choose_voters(size_t count) const;
  // Counts a new group, and returns its leader. REQUIRES: the voters are nodes of the configuration; there is one.
  NodeId add(const std::set<NodeId>& voters);

 private:
  // So many replicas or leaders of a node. A node that should get the next one is less.
  struct Share {
    uint64_t count = 0;
    uint64_t cores = 1;
    NodeId node;
    bool operator<(const Share& other) const {
      return std::pair((count + 1) * other.cores, node) < std::pair((other.count + 1) * cores, other.node);
    }
  };
  struct Load {
    Share replicas;
    Share leaders;
    std::set<Share>* peers = nullptr;  // its place in candidates_, if it has one
  };

  const api::Topology& topology_;
  std::map<NodeId, Load> loads_;
  // By whether they have never run, their region and their zone. Nodes of one set crowd a group alike.
  std::map<std::tuple<bool, std::string, std::string>, std::set<Share>> candidates_;
};

}  // namespace flux::ctrl
