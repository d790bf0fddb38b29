// Decides whether a group still commits writes without some nodes. The doctor's summary and the check before a stop
// both ask here. Pure.
#pragma once

#include <set>
#include <span>
#include <string>

#include "api/cluster.h"
#include "api/survey.h"

namespace flux::doctor {

using NodeSet = std::set<NodeId>;

// A replica that is so far behind stores no new write soon.
inline constexpr Millis kLagMax{5'000};

// The worst lag that a leader reports of a node.
api::Lag lag_of(std::span<const api::NodeAnswer> nodes, NodeId node);

class Quorum {
 public:
  // With kIgnored the question is about deletions, which also a full node stores.
  enum class Room : uint8_t { kCounts, kIgnored };
  // The arguments must outlive the object.
  Quorum(const api::ClusterView& cluster, std::span<const api::NodeAnswer> nodes, const api::GroupView& group,
         Room room = Room::kCounts)
      : cluster_(cluster), nodes_(nodes), group_(group), room_(room) {}

  // Why a member does not help to commit a write once `lost` are gone; empty if it does.
  std::string hindrance(NodeId node, const NodeSet& lost = {}) const;
  // How many more members the group can lose, whichever they are. Negative: it does not commit.
  int64_t spare_voters(const NodeSet& lost) const;
  // The same for the standbys that the mode waits for. INT64_MAX: it waits for none.
  int64_t spare_standbys(const NodeSet& lost) const;
  // The members that help.
  NodeSet able(const std::vector<NodeId>& members, const NodeSet& lost) const;

 private:
  const api::NodeAnswer* answer_of(NodeId node) const;
  std::string own_hindrance(NodeId node) const;
  bool lacks_memory(NodeId node) const;
  bool are_parted(NodeId one, NodeId other) const;

  const api::ClusterView& cluster_;
  const std::span<const api::NodeAnswer> nodes_;
  const api::GroupView& group_;
  const Room room_;
};

}  // namespace flux::doctor
