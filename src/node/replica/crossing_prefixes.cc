#include "node/replica/crossing_prefixes.h"

#include <algorithm>

#include "api/command_scope.h"

namespace flux::node {
namespace {

constexpr Micros kCountedMinute = Millis(60'000);
constexpr size_t kCountedPrefixesMax = 32;
constexpr size_t kCountedPrefixBytesMax = 100;
constexpr size_t kCommandsLookedAt = 64;

// Ends with a separator. Empty if no hashtag on a prefix would help.
std::string_view crossing_prefix_of(const api::DecodedRequest& request, const Placement& placement) {
  if (request.keyspace.kind != api::KeyspaceKind::kHash) return {};
  std::optional<std::string_view> shared;
  GroupId first_owner;
  bool crosses = false;
  for (const api::Command& command :
       std::span(request.commands).first(std::min(request.commands.size(), kCommandsLookedAt))) {
    if (std::holds_alternative<api::UseKeyspace>(command)) return {};
    if (const auto* const script = std::get_if<api::Script>(&command)) {
      crosses = crosses || !script->bytes.empty();  // perhaps by keys that it does not declare
      continue;
    }
    const api::CommandScope scope = api::scope_of(command);
    for (const api::KeyAccess& each : scope.keys()) {
      const GroupId owner = placement.owner_of(api::encoded_key(request.keyspace, each.key));
      if (!shared) shared = each.key.substr(0, kCountedPrefixBytesMax), first_owner = owner;
      crosses = crosses || owner != first_owner;
      shared = std::string_view(shared->begin(), std::ranges::mismatch(*shared, each.key).in1);
    }
  }
  if (!shared || !crosses || shared->find('{') != std::string_view::npos) return {};
  const size_t separator = shared->find_last_of(":/.|");
  return separator == std::string_view::npos || separator == 0 ? std::string_view() : shared->substr(0, separator + 1);
}

}  // namespace

void CrossingPrefixes::note(const api::DecodedRequest& request, const Placement& placement, uint64_t weight,
                            MonoTime now) {
  const std::string prefix(crossing_prefix_of(request, placement));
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
