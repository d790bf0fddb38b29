#include "api/topology.h"

#include <fmt/core.h>

#include <algorithm>

namespace flux::api {
namespace {

bool is_site_name(std::string_view name) {
  const auto is_plain = [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '.' || c == '_' ||
           c == '-';
  };
  return name.size() <= kSiteNameBytesMax && std::ranges::all_of(name, is_plain);
}

}  // namespace

std::string_view to_string(NodeRole role) {
  return role == NodeRole::kVoter ? "voter" : role == NodeRole::kStandby ? "standby" : "reader";
}

std::optional<NodeRole> parse_node_role(std::string_view word) {
  for (const NodeRole role : {NodeRole::kVoter, NodeRole::kStandby, NodeRole::kReader}) {
    if (word == to_string(role)) return role;
  }
  return std::nullopt;
}

Status Site::validate() const {
  if (is_site_name(region) && is_site_name(zone)) return {};
  return invalid_argument(fmt::format("the name of a region or a zone has at most {} letters, digits, '.', '_' and '-'",
                                      kSiteNameBytesMax));
}

Status check_fence(ReplicationMode mode, uint64_t fence_after_ms) {
  if (fence_after_ms == 0) return {};
  if (mode != ReplicationMode::kAsync) {
    return invalid_argument(
        fmt::format("only the mode async has a fence; {} stops at once without its standbys", flux::to_string(mode)));
  }
  if (fence_after_ms >= kFenceAfterMinMs && fence_after_ms <= kFenceAfterMaxMs) return {};
  return invalid_argument("the time of the fence must be from 1s to 1h");
}

NodeRole Topology::role_of(NodeId node) const {
  const auto found = roles.find(node);
  return found == roles.end() ? NodeRole::kVoter : found->second;
}

void Topology::set_role(NodeId node, NodeRole role) {
  roles.erase(node);
  if (role != NodeRole::kVoter) roles[node] = role;
}

const Site& Topology::site_of(NodeId node) const {
  static const Site kNowhere;
  const auto found = sites.find(node);
  return found == sites.end() ? kNowhere : found->second;
}

const std::set<NodeId>& Topology::copies_of(GroupId group) const {
  static const std::set<NodeId> kNone;
  const auto found = copies.find(group);
  return found == copies.end() ? kNone : found->second;
}

std::set<NodeId> Topology::standbys_of(GroupId group) const {
  std::set<NodeId> standbys = copies_of(group);
  std::erase_if(standbys, [this](NodeId node) { return role_of(node) != NodeRole::kStandby; });
  return standbys;
}

size_t Topology::leader_rank(NodeId node) const {
  return static_cast<size_t>(std::ranges::find(leader_regions, site_of(node).region) - leader_regions.begin());
}

}  // namespace flux::api
