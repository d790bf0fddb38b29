#include "server/resp/nodes/interests.h"

#include <algorithm>
#include <mutex>

#include "base/glob.h"

namespace flux::server::resp {
namespace {

std::string listed_name(SubscriptionKind kind, std::string_view name) {
  return kind == SubscriptionKind::kPattern ? glob_prefix(name) : std::string(name);
}

}  // namespace

void Interests::add(NodeId node, SubscriptionKind kind, std::string_view name) {
  const std::string listed = listed_name(kind, name);
  const std::unique_lock lock(mutex_);
  Listed& nodes = nodes_[static_cast<size_t>(kind)][listed];
  auto own = std::ranges::find(nodes, node, &Count::node);
  if (own == nodes.end()) own = nodes.insert(own, Count{.node = node});
  ++own->names;
  if (kind == SubscriptionKind::kPattern) ++prefix_lengths_[listed.size()];
}

void Interests::remove(NodeId node, SubscriptionKind kind, std::string_view name) {
  const std::string listed = listed_name(kind, name);
  const std::unique_lock lock(mutex_);
  ByName& of_kind = nodes_[static_cast<size_t>(kind)];
  Listed& nodes = of_kind.at(listed);
  if (const auto own = std::ranges::find(nodes, node, &Count::node); --own->names == 0) nodes.erase(own);
  if (nodes.empty()) of_kind.erase(listed);
  if (kind == SubscriptionKind::kPattern && --prefix_lengths_.at(listed.size()) == 0)
    prefix_lengths_.erase(listed.size());
}

void Interests::set_unknown(std::optional<std::vector<Unknown>> nodes) {
  const std::unique_lock lock(mutex_);
  unknown_ = std::move(nodes);
}

std::optional<Interests::Nodes> Interests::receivers_of(std::string_view channel, bool is_sharded, MonoTime now) const {
  const std::shared_lock lock(mutex_);
  if (!unknown_) return std::nullopt;
  Nodes receivers;
  for (const Unknown& each : *unknown_) {
    if (each.from <= now) receivers.push_back(each.node);
  }
  const auto add_listed = [&](SubscriptionKind kind, std::string_view name) {
    const ByName& of_kind = nodes_[static_cast<size_t>(kind)];
    const auto found = of_kind.find(absl::string_view(name.data(), name.size()));
    if (found == of_kind.end()) return;
    for (const Count& each : found->second) receivers.push_back(each.node);
  };
  add_listed(is_sharded ? SubscriptionKind::kShardChannel : SubscriptionKind::kChannel, channel);
  for (const auto& [length, patterns] : prefix_lengths_) {
    if (is_sharded || length > channel.size()) break;
    add_listed(SubscriptionKind::kPattern, channel.substr(0, length));
  }
  std::ranges::sort(receivers);
  receivers.erase(std::ranges::unique(receivers).begin(), receivers.end());
  return receivers;
}

}  // namespace flux::server::resp
