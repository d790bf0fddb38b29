#include "server/resp/pubsub/audiences.h"

#include <mutex>

#include "base/glob.h"

namespace flux::server::resp {
namespace {

void change_size(auto& sizes, std::string_view name, int64_t by) {
  const auto entry = sizes.try_emplace(std::string(name)).first;
  entry->second += static_cast<uint64_t>(by);
  if (entry->second == 0) sizes.erase(entry);
}

}  // namespace

bool Audience::gets(std::string_view channel, bool is_sharded) const {
  const auto of_kind = static_cast<SubscriptionKind>(kind);
  if (is_sharded != (of_kind == SubscriptionKind::kShardChannel)) return false;
  return of_kind == SubscriptionKind::kPattern ? glob_match(name, channel) : name == channel;
}

void DistantAudiences::change(SubscriptionKind kind, std::string_view name, int64_t by) {
  const std::unique_lock lock(mutex_);
  total_ += static_cast<uint64_t>(by);
  change_size(sizes_[static_cast<size_t>(kind)], name, by);
  if (kind != SubscriptionKind::kPattern) return;
  const std::string prefix = glob_prefix(name);
  auto& by_prefix = patterns_[prefix.size()];
  change_size(by_prefix[prefix], name, by);
  if (by_prefix[prefix].empty()) by_prefix.erase(prefix);
  if (by_prefix.empty()) patterns_.erase(prefix.size());
}

uint64_t DistantAudiences::size_of(SubscriptionKind kind, std::string_view name) const {
  const Sizes& sizes = sizes_[static_cast<size_t>(kind)];
  const auto found = sizes.find(absl::string_view(name.data(), name.size()));
  return found == sizes.end() ? 0 : found->second;
}

uint64_t DistantAudiences::count(SubscriptionKind kind, std::string_view name) const {
  const std::shared_lock lock(mutex_);
  return size_of(kind, name);
}

uint64_t DistantAudiences::count_receivers(std::string_view channel, bool is_sharded) const {
  if (total_.load(std::memory_order_relaxed) == 0) return 0;
  const std::shared_lock lock(mutex_);
  if (is_sharded) return size_of(SubscriptionKind::kShardChannel, channel);
  uint64_t receivers = size_of(SubscriptionKind::kChannel, channel);
  for (const auto& [length, by_prefix] : patterns_) {
    if (length > channel.size()) break;
    const auto alike = by_prefix.find(channel.substr(0, length));
    if (alike == by_prefix.end()) continue;
    for (const auto& [pattern, size] : alike->second) receivers += glob_match(pattern, channel) ? size : 0;
  }
  return receivers;
}

std::vector<std::string> DistantAudiences::names(SubscriptionKind kind, std::string_view pattern) const {
  const std::shared_lock lock(mutex_);
  std::vector<std::string> found;
  for (const auto& [name, size] : sizes_[static_cast<size_t>(kind)]) {
    if (glob_match(pattern, name)) found.push_back(name);
  }
  return found;
}

}  // namespace flux::server::resp
