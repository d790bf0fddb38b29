#include "node/node_registry.h"

#include <fmt/core.h>

#include <algorithm>

namespace flux::node {

void NodeRegistry::put(const api::NodeRecord& record) {
  const std::lock_guard lock(mutex_);
  api::NodeRecord& stored = records_[record.id];
  if (stored == record) return;
  api::NodeRecord merged = record;
  const auto left = left_.find(record.id);
  if (left != left_.end() && left->second.contains(record.address(api::protocol::kPeer))) {
    merged.addresses.erase(std::string(api::protocol::kPeer));
  }
  merged.addresses.insert(stored.addresses.begin(), stored.addresses.end());  // keeps those that `record` has
  if (stored == merged) return;
  stored = std::move(merged);
  stored.copy_addresses();
  ++generation_;
}

void NodeRegistry::greeted(NodeId node, const std::string& name, const std::string& peer_address) {
  const std::lock_guard lock(mutex_);
  const auto [it, is_new] =
      records_.try_emplace(node, api::NodeRecord{.id = node, .name = name, .addresses = api::peer_only(peer_address)});
  std::string& address = it->second.addresses[std::string(api::protocol::kPeer)];
  if (is_new) ++generation_;
  if (address == peer_address) return;
  left_[node].insert(address);
  left_[node].erase(peer_address);
  address = peer_address;
  it->second.copy_addresses();
  ++generation_;
}

void NodeRegistry::forget_addresses(NodeId node) {
  const std::lock_guard lock(mutex_);
  faults_.erase(node);
  linked_.erase(node);
  const auto found = records_.find(node);
  if (found == records_.end() || found->second.addresses.empty()) return;
  found->second.addresses.clear();
  found->second.copy_addresses();
  ++generation_;
}

void NodeRegistry::erase(NodeId node) {
  const std::lock_guard lock(mutex_);
  left_.erase(node);
  removed_.insert(node);
  traffic_.forget(node);
  faults_.erase(node);
  linked_.erase(node);
  if (records_.erase(node) != 0) ++generation_;
}

bool NodeRegistry::removed(NodeId node) const {
  const std::lock_guard lock(mutex_);
  return removed_.contains(node);
}

std::optional<api::NodeRecord> NodeRegistry::find(NodeId node) const {
  const std::lock_guard lock(mutex_);
  const auto it = records_.find(node);
  if (it == records_.end()) return std::nullopt;
  return it->second;
}

std::vector<api::NodeRecord> NodeRegistry::all() const {
  const std::lock_guard lock(mutex_);
  std::vector<api::NodeRecord> all;
  for (const auto& [id, record] : records_) all.push_back(record);
  return all;
}

std::vector<NodeId> NodeRegistry::ids() const {
  const std::lock_guard lock(mutex_);
  std::vector<NodeId> all;
  all.reserve(records_.size());
  for (const auto& [id, record] : records_) all.push_back(id);
  return all;
}

void NodeRegistry::add_partner(NodeId node) {
  const std::lock_guard lock(mutex_);
  partners_.insert(node);
}

void NodeRegistry::remove_partner(NodeId node) {
  const std::lock_guard lock(mutex_);
  partners_.extract(node);
}

std::vector<NodeId> NodeRegistry::concerned(size_t all_max) const {
  std::vector<NodeId> nodes = ids();
  if (nodes.size() <= all_max) return nodes;
  const std::lock_guard lock(mutex_);
  std::erase_if(nodes, [this](NodeId node) { return !partners_.contains(node); });
  return nodes;
}

bool NodeRegistry::set_fault(NodeId node, Fault fault, const std::string& why) {
  constexpr size_t kReasonsMax = 16;
  const std::lock_guard lock(mutex_);
  if (!removed_.contains(node)) traffic_.add(node, {.failures = 1});
  linked_.erase(node);
  Faults& faults = faults_[node];
  faults.newest = fault;
  faults.why = why;
  if (faults.all.size() == kReasonsMax) faults.all.clear();
  return faults.all.insert(why).second;
}

void NodeRegistry::set_unused(NodeId node) {
  const std::lock_guard lock(mutex_);
  faults_.erase(node);
  linked_.erase(node);
}

void NodeRegistry::set_linked(NodeId node) {
  const std::lock_guard lock(mutex_);
  faults_.erase(node);
  linked_.insert(node);
}

bool NodeRegistry::has_fault(NodeId node) const {
  const std::lock_guard lock(mutex_);
  return faults_.contains(node);
}

std::string NodeRegistry::refusal() const {
  const std::lock_guard lock(mutex_);
  for (const auto& [node, faults] : faults_) {
    if (faults.newest == Fault::kRefusesThisNode) return fmt::format("Node {} refuses this node: {}", node, faults.why);
  }
  return {};
}

std::string NodeRegistry::refusal_of(NodeId node) const {
  const std::lock_guard lock(mutex_);
  const auto found = faults_.find(node);
  return found == faults_.end() || found->second.newest == Fault::kUnreachable ? std::string() : found->second.why;
}

bool NodeRegistry::is_shut_out() const {
  const std::lock_guard lock(mutex_);
  const auto refuses = [](const auto& each) { return each.second.newest == Fault::kRefusesThisNode; };
  return std::ranges::count_if(faults_, refuses) > std::ssize(linked_);
}

uint64_t NodeRegistry::generation() const {
  const std::lock_guard lock(mutex_);
  return generation_;
}

}  // namespace flux::node
