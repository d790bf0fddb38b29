#include "node/control/leaders.h"

#include <algorithm>

#include "ctrl/config_delta.h"

namespace flux::node {

bool Leaders::set_cluster_state(ClusterStatePtr cluster_state) {
  const std::unique_lock lock(mutex_);
  const bool has_new_routes = cluster_state->routes != cluster_state_->routes &&
                              cluster_state->config->keyspaces != cluster_state_->config->keyspaces;
  if (has_new_routes) earlier_routes_.push_back(cluster_state_->routes);
  cluster_state_ = std::move(cluster_state);
  return has_new_routes;
}

void Leaders::forget_oldest_routes() {
  const std::unique_lock lock(mutex_);
  earlier_routes_.pop_front();
}

void Leaders::set_leader(GroupId group, NodeId leader) {
  const std::unique_lock lock(mutex_);
  leaders_[group] = leader;
}

void Leaders::forget_replica(GroupId group) {
  const std::unique_lock lock(mutex_);
  leaders_.erase(group);
}

NodeId Leaders::find(GroupId group) const {
  const auto known = leaders_.find(group);
  if (known != leaders_.end() && known->second != kNobody) return known->second;
  const ctrl::Group* wished = cluster_state_->config->group(group);
  return wished == nullptr ? kNobody : wished->leader;
}

NodeId Leaders::leader_of(GroupId group) const {
  const std::shared_lock lock(mutex_);
  return find(group);
}

bool Leaders::leads(api::KeyspaceRef keyspace, std::string_view key) const {
  const std::shared_lock lock(mutex_);
  const auto known = leaders_.find(cluster_state_->routes->group_of(keyspace, key));
  return known != leaders_.end() && known->second != kNobody && known->second == self_;
}

ConfigNum Leaders::config_num() const {
  const std::shared_lock lock(mutex_);
  return cluster_state_->config->num;
}

std::string Leaders::encoded_config() const {
  const std::shared_ptr<const ctrl::Config> config = [&] {
    const std::shared_lock lock(mutex_);
    return cluster_state_->config;
  }();
  return ctrl::encode_config(*config);
}

std::string Leaders::encoded_topology() const {
  const std::shared_lock lock(mutex_);
  return write_fields(*cluster_state_->topology);
}

uint64_t Leaders::recovery() const {
  const std::shared_lock lock(mutex_);
  return cluster_state_->upkeep->recovery.value();
}

std::string Leaders::redirect(Slot slot) const {
  const std::shared_lock lock(mutex_);
  const NodeId leader = find(cluster_state_->routes->group_of(slot));
  if (leader == kNobody || leader == self_) return {};
  const ctrl::Node* node = cluster_state_->config->node(leader);
  return node == nullptr ? std::string() : std::string(node->record.address(api::protocol::kResp));
}

bool Leaders::is_in_transition(Slot slot) const {
  const std::shared_lock lock(mutex_);
  const GroupId group = cluster_state_->routes->group_of(slot);
  // During an election, the node that should lead may be down, or may name this one.
  if (const auto known = leaders_.find(group); known != leaders_.end() && known->second == kNobody) return true;
  return std::ranges::any_of(earlier_routes_, [&](const auto& routes) {
    const GroupId earlier = routes->group_of(slot);
    return earlier != group && earlier != kNoGroup;
  });
}

}  // namespace flux::node
