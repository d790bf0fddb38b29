// The cluster as a node knows it: the newest configuration, the plans and the actions that are due, as of the last
// entry of group 0's log that the node has applied. Immutable. Each worker has the newest one; code that works with an
// older one keeps it alive.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <vector>

#include "api/kv_service.h"
#include "client/routing_map.h"
#include "ctrl/actions.h"
#include "ctrl/state.h"

namespace flux::node {

struct ClusterState {
  Index at;  // the last applied entry of group 0's log
  std::shared_ptr<const ctrl::Config> config = std::make_shared<const ctrl::Config>();
  std::shared_ptr<const client::RoutingMap> routes = std::make_shared<const client::RoutingMap>();
  std::map<GroupId, ctrl::GroupProgress> progress;
  std::map<ctrl::PlanId, ctrl::Plan> plans;
  std::map<ShardId, GroupId> pins;
  ctrl::BalanceMode balance = ctrl::BalanceMode::kOff;
  bool groups_by_cores = false;
  ctrl::PlanLimits limits;
  std::set<NodeId> silent;            // the controller's leader has not heard from them for a while
  std::set<NodeId> lost;              // those of them whose replicas move to other nodes
  std::vector<ctrl::Action> actions;  // due now, see ctrl/actions.h
  std::shared_ptr<const api::Users> users = std::make_shared<const api::Users>();
  std::map<KeyspaceId, api::FeedLimits> feeds;  // of the keyspaces that have a change feed
  ClusterVersion version = kVersion1;
  std::shared_ptr<const api::Upkeep> upkeep = std::make_shared<const api::Upkeep>();
  std::shared_ptr<const api::Topology> topology = std::make_shared<const api::Topology>();
  std::shared_ptr<const api::IndexDefinitions> indexes = std::make_shared<const api::IndexDefinitions>();
  std::set<KeyspaceId> with_unique_index;
  api::EvictionPolicies eviction;
  std::map<api::TimelineId, ConfigNum> kept_configs;
  std::map<KeyspaceId, api::KeyspaceQuota> quotas;

  // Calls `visit` for each open step of the active plans.
  template <typename Visit>
  void for_each_open_step(Visit visit) const {
    for (const auto& [id, plan] : plans) {
      if (!plan.active()) continue;
      for (const ctrl::Step& step : plan.steps) {
        if (ctrl::State::is_open(plan, step)) visit(plan, step);
      }
    }
  }
  // The first open step that meets a condition, and its plan. Both are null if there is none.
  struct Found {
    const ctrl::Plan* plan = nullptr;
    const ctrl::Step* step = nullptr;
  };
  template <typename Condition>
  Found open_step(Condition condition) const {
    Found found;
    for_each_open_step([&](const ctrl::Plan& plan, const ctrl::Step& step) {
      if (found.step == nullptr && condition(step)) found = {.plan = &plan, .step = &step};
    });
    return found;
  }
  // Whether a node has a replica of a group, or is about to get one.
  bool has_replica(GroupId group, NodeId node) const;
  // kLost if a recovery or a failover has ended the log of the position's group before it.
  Status check_kept(const api::Position& position) const;
};

using ClusterStatePtr = std::shared_ptr<const ClusterState>;

// Makes a cluster state from the controller's state after entry `at`. It shares the parts that have not changed with
// the cluster state `before`.
ClusterStatePtr make_cluster_state(const ctrl::State& state, Index at, const ClusterState& before);

}  // namespace flux::node
