// The roles and sites of nodes, and how groups are copied to standbys (docs/design/0026-standbys.md). Value types.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/fields.h"
#include "base/replication_mode.h"
#include "base/status.h"
#include "base/types.h"

namespace flux::api {

enum class NodeRole : uint8_t {
  kVoter = 1,
  kStandby = 2,  // has learners of some groups, which the mode may wait for
  kReader = 3,   // has a learner of every group, which nothing waits for
};
constexpr NodeRole last_of(NodeRole) { return NodeRole::kReader; }
std::string_view to_string(NodeRole role);
std::optional<NodeRole> parse_node_role(std::string_view word);

inline constexpr size_t kSiteNameBytesMax = 63;
inline constexpr uint32_t kStandbyCopiesUsual = 3;
inline constexpr uint64_t kFenceAfterMinMs = 1'000;
inline constexpr uint64_t kFenceAfterMaxMs = 3'600'000;

// Where a node or a client runs. Either name may be empty. Zones of the same name in two regions are different zones.
struct Site {
  std::string region;
  std::string zone;

  // kInvalidArgument unless both names have only letters, digits, '.', '_' and '-'.
  Status validate() const;
  static void fields(auto& self, auto& io) { io(self.region, self.zone); }
  auto operator<=>(const Site&) const = default;
};

// kInvalidArgument unless the time of the fence is 0, or fits the mode and is within the limits.
Status check_fence(ReplicationMode mode, uint64_t fence_after_ms);

struct Topology {
  std::map<NodeId, NodeRole> roles;  // a node that is missing is a voter
  std::map<NodeId, Site> sites;
  std::vector<std::string> leader_regions;  // the best first

  ReplicationMode mode = ReplicationMode::kAsync;
  uint64_t fence_after_ms = 0;   // with kAsync; 0: no fence
  uint64_t mode_revision = 0;    // counts the changes of these two
  uint64_t forced_revision = 0;  // the newest one that must not wait for the standbys

  uint32_t standby_copies = kStandbyCopiesUsual;  // of each group
  // The standbys and readers that should have a learner of each group. The controller derives it from the rest.
  std::map<GroupId, std::set<NodeId>> copies;

  // False until an operator uses one of these features.
  bool is_in_use() const { return !roles.empty() || !sites.empty() || mode_revision != 0; }
  // Whether groups stop without their standbys.
  bool binds() const { return mode != ReplicationMode::kAsync || fence_after_ms != 0; }
  NodeRole role_of(NodeId node) const;
  bool votes(NodeId node) const { return !roles.contains(node); }
  void set_role(NodeId node, NodeRole role);
  const Site& site_of(NodeId node) const;
  const std::set<NodeId>& copies_of(GroupId group) const;
  std::set<NodeId> standbys_of(GroupId group) const;
  // The place of the node's region in leader_regions; its size if the region is not there.
  size_t leader_rank(NodeId node) const;

  static void fields(auto& self, auto& io) {
    io(self.roles, self.sites, self.leader_regions, self.mode, self.fence_after_ms, self.mode_revision,
       self.forced_revision, self.standby_copies, self.copies);
  }
  bool operator==(const Topology&) const = default;
};

}  // namespace flux::api
