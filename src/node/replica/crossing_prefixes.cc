#include "node/replica/crossing_prefixes.h"

#include <algorithm>

#include "api/command_scope.h"

namespace flux::node {
namespace {

constexpr Micros kCountedMinute = Millis(60'000);
constexpr size_t kCountedPrefixesMax = 32;
constexpr size_t kCountedPrefixBytesMax = 100;
constexpr size_t kCommandsLookedAt = 64;
constexpr size_t kEffectsLookedAt = 256;
constexpr std::string_view kSeparators = ":/.|";

// Ends with a separator. Empty if no hashtag on a prefix would help.
std::string crossing_prefix_of(const api::DecodedRequest& request, std::span<const kv::Effect> effects,
                               const Placement& placement) {
  if (request.keyspace.kind != api::KeyspaceKind::kHash) return {};
  std::optional<std::string_view> shared;
  GroupId first_owner;
  bool crosses = false;
  const auto take = [&](std::string_view key) {
    const GroupId owner = placement.owner_of(api::encoded_key(request.keyspace, key));
    if (!shared) shared = key.substr(0, kCountedPrefixBytesMax), first_owner = owner;
    crosses = crosses || owner != first_owner;
    shared = std::string_view(shared->begin(), std::ranges::mismatch(*shared, key).in1);
  };
  for (const api::Command& command :
       std::span(request.commands).first(std::min(request.commands.size(), kCommandsLookedAt))) {
    if (std::holds_alternative<api::UseKeyspace>(command)) return {};
    if (std::holds_alternative<api::Script>(command)) continue;
    const api::CommandScope scope = api::scope_of(command);
    for (const api::KeyAccess& each : scope.keys()) take(each.key);
  }
  // A script may write keys that it does not declare.
  for (const kv::Effect& effect : effects.first(std::min(effects.size(), kEffectsLookedAt))) {
    if (effect.kind == kv::Effect::Kind::kClear || api::keyspace_at(effect.key) != request.keyspace) return {};
    take(api::decoded_key(effect.key));
  }
  if (!shared || !crosses || shared->contains('{')) return {};
  const size_t end = shared->find_last_of(kSeparators);
  if (end == std::string_view::npos || end == 0) return {};
  std::string prefix(shared->substr(0, end + 1));
  const size_t before = prefix.find_last_of(kSeparators, end - 1);
  if (before != std::string::npos && prefix.find_first_of("0123456789", before) != std::string::npos)
    prefix.replace(before + 1, end - before - 1, "*");
  return prefix;
}

}  // namespace

void CrossingPrefixes::note(const api::DecodedRequest& request, std::span<const kv::Effect> effects,
                            const Placement& placement, uint64_t weight, MonoTime now) {
  const std::string prefix = crossing_prefix_of(request, effects, placement);
  if (prefix.empty()) return;
  if (now - began_ >= kCountedMinute) {
    older_ = std::exchange(newer_, {});
    if (now - began_ >= 2 * kCountedMinute) older_.clear();
    began_ = now;
  }
  if (newer_.size() == kCountedPrefixesMax && !newer_.contains(prefix))
    newer_.erase(std::ranges::min_element(newer_, {}, &api::PrefixCounts::value_type::second));
  newer_[prefix] += weight;
}

api::PrefixCounts CrossingPrefixes::recent(MonoTime now) const {
  if (now - began_ >= 2 * kCountedMinute) return {};
  api::PrefixCounts counts = newer_;
  if (now - began_ >= kCountedMinute) return counts;
  for (const auto& [prefix, count] : older_) counts[prefix] += count;
  return counts;
}

}  // namespace flux::node
