// The part of the cluster state that clients need to route their requests themselves.
#pragma once

#include <string>
#include <string_view>

#include "api/keyspace.h"
#include "base/types.h"

namespace flux::api {

// Thread-safe. Calls never block for long.
class ClusterMap {
 public:
  virtual ~ClusterMap() = default;
  // The newest configuration that this node knows.
  virtual ConfigNum config_num() const = 0;
  // That configuration, encoded as in docs/formats/ctrl.md.
  virtual std::string encoded_config() const = 0;
  // kNobody: not known.
  virtual NodeId leader_of(GroupId group) const = 0;
  // Whether this node leads the group that owns the key. A leader without a quorum does so only for a moment.
  virtual bool leads(KeyspaceRef /*keyspace*/, std::string_view /*key*/) const { return false; }
  // The fields of the api::Topology.
  virtual std::string encoded_topology() const { return {}; }
  // The id of the newest recovery or failover that this node has taken part in. A later one is higher; 0: none.
  virtual uint64_t recovery() const { return 0; }
};

}  // namespace flux::api
