#include "client/split.h"

#include <fmt/core.h>

#include <algorithm>
#include <map>
#include <optional>

#include "api/command_scope.h"

namespace flux::client {
namespace {

using Kind = api::CommandScope::Kind;

struct Piece {
  GroupId group;
  api::DeleteRange range;
};

// Splits the range where its owner changes. The ends point into the map. The range of FLUSHALL, which has no bounds,
// leaves out the system's own keys.
std::vector<Piece> pieces(const RoutingMap& map, const api::CommandScope& range) {
  std::vector<Piece> all;
  for (const RoutingMap::Run& run : map.runs_in(range.start, range.end)) {
    if (run.is_system && range.start.empty() && range.end.empty()) continue;
    const bool last = !range.end.empty() && range.end < run.end;
    all.push_back({.group = run.group,
                   .range = {.start = std::max(range.start, std::string_view(run.start)),
                             .end = last ? range.end : std::string_view(run.end)}});
  }
  return all;
}

// The group that owns everything that the command touches. kNoGroup: several do, or an owner is not known.
// REQUIRES: the command touches keys, not a range.
GroupId owner_of(const RoutingMap& map, api::KeyspaceRef keyspace, const api::CommandScope& scope) {
  if (scope.kind == Kind::kEncodedKey) {
    const RoutingMap::Run* run = map.run_at(scope.start);
    return run != nullptr ? run->group : kNoGroup;
  }
  const GroupId owner = map.group_of(keyspace, scope.keys().front().key);
  for (const api::KeyAccess& each : scope.keys().subspan(1)) {
    if (map.group_of(keyspace, each.key) != owner) return kNoGroup;
  }
  return owner;
}

Status unowned() {
  return {ErrorCode::kUnavailable, "no group is known to own the keys yet; the cluster is being set up"};
}
Status crosses(api::KeyspaceRef keyspace) {
  if (keyspace.kind == api::KeyspaceKind::kRange) {
    return {
        ErrorCode::kCrossShard,
        "Keys in request belong to different groups, or may do so later; a command that takes effect as a whole needs "
        "its keys in one group: use a hash keyspace and a {hashtag}"};
  }
  return {
      ErrorCode::kCrossShard,
      "Keys in request don't hash to the same slot, and belong to different groups; a command that takes effect as a "
      "whole needs its keys in one group: use a {hashtag}"};
}

}  // namespace

GroupId single_group(const RoutingMap& map, const api::WriteRequest& request) {
  if (map.empty()) return kNoGroup;
  GroupId group = kNoGroup;
  for (const api::Command& command : request.commands) {
    const api::CommandScope scope = api::scope_of(command);
    GroupId owner = kNoGroup;
    if (scope.kind == Kind::kRange) {
      // A range that is not exactly one run is always split.
      const std::vector<Piece> cut = pieces(map, scope);
      const bool is_whole = cut.size() == 1 && cut[0].range.start == scope.start && cut[0].range.end == scope.end;
      if (is_whole) owner = cut[0].group;
    } else if (scope.kind != Kind::kOneGroup && map.groups().size() == 1) {
      owner = map.groups().front();
    } else if (scope.kind == Kind::kKeys || scope.kind == Kind::kEncodedKey) {
      owner = owner_of(map, request.keyspace, scope);
    }
    if (owner == kNoGroup || (group != kNoGroup && owner != group)) return kNoGroup;
    group = owner;
  }
  return group;
}

Status check_session(const api::WriteRequest& request) {
  if (request.session.client == 0 || request.commands.empty()) return {};
  // Keys that always stay in the same shard: those of one slot, or in a range keyspace the same key.
  const bool in_order = request.keyspace.kind == api::KeyspaceKind::kRange;
  const auto together = [&](std::string_view a, std::string_view b) {
    return in_order ? a == b : api::slot_of(a) == api::slot_of(b);
  };
  const auto refusal = [&] {
    return Status(ErrorCode::kCrossShard,
                  in_order ? "Keys in request differ; in a range keyspace, a request in a session may have only one key"
                           : "Keys in request don't hash to the same slot; in a session they must: use a {hashtag}");
  };
  std::optional<std::string_view> first;
  for (const api::Command& command : request.commands) {
    if (std::holds_alternative<api::UseKeyspace>(command))
      return invalid_argument("a request in a session must keep to one keyspace");
    const api::CommandScope scope = api::scope_of(command);
    for (const api::KeyAccess& each : scope.keys()) {
      if (!first) first = each.key;
      if (!together(*first, each.key)) return refusal();
    }
  }
  return {};
}

Result<std::vector<WritePart>> split_write(const RoutingMap& map, const api::WriteRequest& request) {
  if (map.empty()) return unowned();
  std::map<GroupId, WritePart> parts;
  const auto put = [&](GroupId group, size_t place) {
    WritePart& part = parts[group];
    part.group = group;
    part.commands.push_back(request.commands[place]);
    part.places.push_back(place);
  };
  for (size_t place = 0; place < request.commands.size(); ++place) {
    const api::Command& command = request.commands[place];
    const api::CommandScope scope = api::scope_of(command);
    switch (scope.kind) {
      case Kind::kRange:
        for (const Piece& piece : pieces(map, scope)) {
          put(piece.group, place);
          parts[piece.group].commands.back() = piece.range;
        }
        break;
      case Kind::kEveryGroup:
        for (const GroupId group : map.groups()) put(group, place);
        break;
      case Kind::kOneGroup:
        return Status(ErrorCode::kInvalidArgument, "the command is meant for one group and cannot be routed");
      case Kind::kKeys:
      case Kind::kEncodedKey: {
        const GroupId owner = owner_of(map, request.keyspace, scope);
        const bool is_owned = owner != kNoGroup || scope.kind != Kind::kKeys ||
                              map.group_of(request.keyspace, scope.keys().front().key) == kNoGroup;
        if (!is_owned) return crosses(request.keyspace);
        put(owner, place);
        break;
      }
    }
  }
  if (parts.empty() || parts.contains(kNoGroup)) return unowned();
  if (parts.size() > 1 && (request.all_or_nothing || request.branches.any() || request.mixed_run))
    return crosses(request.keyspace);
  std::vector<WritePart> all;
  for (auto& [group, part] : parts) all.push_back(std::move(part));
  return all;
}

bool WritePart::bound() const {
  return std::any_of(commands.begin(), commands.end(),
                     [](const api::Command& command) { return api::scope_of(command).kind == Kind::kEveryGroup; });
}

WriteMerge::WriteMerge(size_t commands, size_t parts) : left_(parts) { merged_.results.resize(commands); }

void WriteMerge::add(const WritePart& part, api::WriteReply reply) {
  FLUX_CHECK(left_ > 0);
  --left_;
  if (!reply.status.ok()) {
    if (is_indeterminate(reply.status.code())) some_happened_ = true;
    if (failure_.ok() || is_indeterminate(reply.status.code())) failure_ = reply.status;
    return;
  }
  some_happened_ = true;
  merged_.parts.insert(merged_.parts.end(), reply.positions().begin(), reply.positions().end());
  merged_.position = std::max(merged_.position, reply.position,
                              [](const api::Position& a, const api::Position& b) { return a.version < b.version; });
  merged_.position.config = {};  // alone, it must not let other groups serve a read
  for (size_t i = 0; i < part.places.size() && i < reply.results.size(); ++i) {
    api::CommandResult& result = merged_.results[part.places[i]];
    // Results of commands that ran in several groups add up.
    const int64_t before = result.integer;
    const bool applied = result.applied;
    result = std::move(reply.results[i]);
    result.integer += before;
    result.applied = result.applied || applied;
  }
}

api::WriteReply WriteMerge::take() {
  FLUX_CHECK(complete());
  if (failure_.ok()) return std::move(merged_);
  if (!some_happened_) return {.status = failure_};
  return {.status = Status(ErrorCode::kOutcomeUnknown,
                           fmt::format("a part of the request took effect, or may have; another part failed: {}",
                                       failure_.message()))};
}

GroupId single_group(const RoutingMap& map, api::KeyspaceRef keyspace, const api::GetRequest& request) {
  if (map.empty()) return kNoGroup;
  if (map.groups().size() == 1) return map.groups().front();
  GroupId group = kNoGroup;
  for (const std::string_view key : request.keys) {
    const GroupId owner = map.group_of(keyspace, key);
    if (group == kNoGroup) group = owner;
    if (owner != group) return kNoGroup;
  }
  return group;
}

Result<std::vector<ReadPart>> split_get(const RoutingMap& map, api::KeyspaceRef keyspace,
                                        const api::GetRequest& request) {
  if (map.empty()) return unowned();
  if (api::joins_keys(request.wanted().aspect)) return crosses(keyspace);
  std::map<GroupId, ReadPart> parts;
  for (size_t place = 0; place < request.keys.size(); ++place) {
    const GroupId group = map.group_of(keyspace, request.keys[place]);
    if (group == kNoGroup) return unowned();
    ReadPart& part = parts[group];
    part.group = group;
    part.keys.push_back(request.keys[place]);
    part.places.push_back(place);
  }
  std::vector<ReadPart> all;
  for (auto& [group, part] : parts) all.push_back(std::move(part));
  return all;
}

}  // namespace flux::client
