// Adds up the use of keyspaces at the controller's leader, and divides their quotas (docs/design/0040-quotas.md). It is
// kept in memory only. Not thread-safe.
#pragma once

#include <map>
#include <vector>

#include "node/control/cluster_state.h"
#include "node/replica/quota_account.h"

namespace flux::node {

// The highest level at which the amounts, each cut off there, add up to `limit`. If they are below it, each may grow
// by what is left.
double fair_level(std::vector<double> amounts, double limit);

struct QuotaReport {
  struct Part {
    std::map<GroupId, SpaceUse> groups;  // that the node leads
    uint64_t requests_per_second = 0;
    bool has_waited = false;  // so its clients want more than that
    static void fields(auto& self, auto& io) { io(self.groups, self.requests_per_second, self.has_waited); }
  };
  ConfigNum config;  // the groups have the shards of this configuration
  std::map<KeyspaceId, Part> parts;
  static void fields(auto& self, auto& io) { io(self.config, self.parts); }
};

struct QuotaReply {
  std::map<KeyspaceId, api::KeyspaceQuota> quotas;  // by which the standings were made
  std::map<KeyspaceId, QuotaStanding> standings;
  static void fields(auto& self, auto& io) { io(self.quotas, self.standings); }
};

class QuotaLedger {
 public:
  // The requests of a node count until `until`, unless it reports again.
  QuotaReply take(NodeId from, const QuotaReport& report, const ClusterState& known, MonoTime now, MonoTime until);

 private:
  struct Measure {
    SpaceUse use;
    ConfigNum config;
  };
  struct Demand {
    uint64_t requests_per_second = 0;
    bool has_waited = false;
    MonoTime until;
  };
  struct Page {
    std::map<GroupId, Measure> groups;
    std::map<NodeId, Demand> nodes;
  };
  static void divide_space(const Page& page, KeyspaceId id, const QuotaReport::Part& part, const ClusterState& known,
                           QuotaStanding& standing);
  static void divide_rate(const Page& page, uint64_t rate, QuotaStanding& standing);

  std::map<KeyspaceId, Page> pages_;
};

}  // namespace flux::node
