#include "client/leader_cache.h"

#include <vector>

namespace flux::client {

bool is_weak(const api::ReadRequest& request) {
  using enum api::Consistency;
  const bool is_of_keys = !std::holds_alternative<api::FeedRequest>(request.what) &&
                          !std::holds_alternative<api::CopiesRequest>(request.what);
  return is_of_keys &&
         (request.consistency == kStale || request.consistency == kSession || request.consistency == kBounded);
}

NodeId nearest_replica(const ctrl::Group* group, const api::Topology& topology, const api::Site& site, NodeId self,
                       uint64_t spread) {
  if (group == nullptr || site == api::Site()) return kNobody;
  std::vector<NodeId> in_zone, in_region;
  for (const auto& [node, there] : topology.sites) {
    // Other learners are about to become voters, or to go.
    const bool has_copy = group->voters.contains(node) || (group->learners.contains(node) && !topology.votes(node));
    if (!has_copy || node == self || (!site.region.empty() && there.region != site.region)) continue;
    if (!site.zone.empty() && there.zone == site.zone) in_zone.push_back(node);
    if (!site.region.empty()) in_region.push_back(node);
  }
  const std::vector<NodeId>& near = in_zone.empty() ? in_region : in_zone;
  return near.empty() ? kNobody : near[spread % near.size()];
}

NodeId LeaderCache::choose(const ctrl::Group* group, NodeId self, Rng& rng) const {
  if (group == nullptr || group->voters.empty()) return kNobody;
  const auto last = last_asked_.find(group->id);
  const bool is_first = last == last_asked_.end();
  if (!is_first && last->second.useful && group->has(last->second.node)) return last->second.node;
  if (is_first && group->leader != self) return group->leader;
  std::vector<NodeId> others(group->voters.begin(), group->voters.end());
  std::erase(others, self);
  if (others.size() > 1 && !is_first) std::erase(others, last->second.node);
  return others.empty() ? kNobody : others[rng.below(others.size())];
}

}  // namespace flux::client
