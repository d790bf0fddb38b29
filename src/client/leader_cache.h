// Remembers which node to ask for a group: the one that answered last, otherwise the one that should lead, otherwise
// any voter but the one that could not answer last. Weak reads go to a near replica instead. Not thread-safe.
#pragma once

#include <map>

#include "api/kv_service.h"
#include "api/topology.h"
#include "base/rng.h"
#include "base/types.h"
#include "ctrl/config.h"

namespace flux::client {

// Whether any replica may serve the read without asking the leader.
bool is_weak(const api::ReadRequest& request);
// Returns a replica of the group in the zone of `site`, or else in its region; kNobody if there is none but `self`.
// `spread` chooses among equals.
NodeId nearest_replica(const ctrl::Group* group, const api::Topology& topology, const api::Site& site, NodeId self,
                       uint64_t spread);

class LeaderCache {
 public:
  // `group` is the group in the newest configuration, or null. `self` is the node that asks, or kNobody for a client.
  // Returns kNobody if there is no node to ask, or only `self`.
  NodeId choose(const ctrl::Group* group, NodeId self, Rng& rng) const;
  // Records that the node has answered for the group, or, with `useful` false, that it could not.
  void answered(GroupId group, NodeId node, bool useful) { last_asked_[group] = {.node = node, .useful = useful}; }

 private:
  struct Asked {
    NodeId node;
    bool useful;
  };
  std::map<GroupId, Asked> last_asked_;
};

}  // namespace flux::client
