#include "node/placement.h"
#include "api/system_keys.h"

#include <algorithm>

namespace flux::node {
namespace {

class MapPlacement final : public Placement {
 public:
  explicit MapPlacement(const ClusterState& state) : config_(state.config), routes_(state.routes) {}

  GroupId owner_of(std::string_view encoded_key) const override {
    const client::RoutingMap::Run* const run = routes_->run_at(encoded_key);
    return run != nullptr ? run->group : kNoGroup;
  }

  std::vector<Piece> pieces_of(const api::KeyRange& range) const override {
    std::vector<Piece> pieces;
    for (const client::RoutingMap::Run& run : routes_->runs_in(range.start, range.end)) {
      pieces.push_back({run.group, {std::max(range.start, run.start), std::min(range.end, run.end)}});
    }
    return pieces;
  }

  std::vector<api::KeyRange> flushed_ranges() const override {
    std::vector<api::KeyRange> ranges;
    for (const auto& [id, keyspace] : config_->keyspaces) {
      api::KeyRange range = api::keyspace_range(keyspace.ref());
      const client::RoutingMap::Run* const first = routes_->run_at(range.start);
      if (first != nullptr && !first->is_system) ranges.push_back(std::move(range));
    }
    return ranges;
  }

  std::optional<api::KeyspaceRef> find_keyspace(std::string_view name) const override {
    const ctrl::Keyspace* const keyspace = config_->keyspace(name);
    return keyspace != nullptr && !api::is_reserved(name) ? std::optional(keyspace->ref()) : std::nullopt;
  }

  ConfigNum born_of(GroupId group) const override { return config_->group(group)->born; }

  bool is_gone(GroupId id, ConfigNum born) const override {
    const ctrl::Group* const group = config_->group(id);
    if (group == nullptr) return !routes_->empty() && config_->num > born;
    return group->born > born || (group->born == born && !group->alive());
  }

 private:
  const std::shared_ptr<const ctrl::Config> config_;
  const std::shared_ptr<const client::RoutingMap> routes_;
};

}  // namespace

std::shared_ptr<const Placement> placement_of(const ClusterState& state) {
  return std::make_shared<MapPlacement>(state);
}

}  // namespace flux::node
