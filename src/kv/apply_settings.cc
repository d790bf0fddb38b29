// The commands that begin and end feeds, and set the version and the epoch of a group.
#include <algorithm>

#include "api/limits.h"
#include "kv/group_commands.h"

namespace flux::kv {
namespace {

bool serves_part_of(const GroupState& state, KeyspaceId keyspace) {
  return std::ranges::any_of(state.shards.all(), [&](const ShardInfo& shard) {
    const std::optional<api::KeyspaceRef> of_shard = api::keyspace_at(shard.start);
    return shard.served() && of_shard && of_shard->id == keyspace;
  });
}

}  // namespace

Status apply(GroupState& state, const BeginFeed& command, Version version, api::CommandResult& result) {
  const api::FeedLimits& limits = command.limits;
  if (limits.bytes_max < api::kFeedBytesMin || limits.age_max_ms < api::kFeedAgeMinMs) {
    return refuse(result, ErrorCode::kInvalidArgument, "the limits of a feed are too small");
  }
  state.feeds.begin(state.draft, command.keyspace, limits, version, !serves_part_of(state, command.keyspace));
  result.applied = true;
  return {};
}

Status apply(GroupState& state, const EndFeed& command, Version, api::CommandResult& result) {
  state.feeds.end(state.draft, command.keyspace);
  result.applied = true;
  return {};
}

void begin_key_feed(GroupState& state, KeyspaceId keyspace, uint64_t bytes_max, Version version) {
  // Its readers give up after a shorter silence.
  constexpr uint64_t kAgeMaxMs = 60'000;
  if (state.feeds.find(key_feed_of(keyspace)) != nullptr) return;
  const api::FeedLimits limits{.bytes_max = std::max(bytes_max, api::kFeedBytesMin), .age_max_ms = kAgeMaxMs};
  state.feeds.begin(state.draft, key_feed_of(keyspace), limits, version, !serves_part_of(state, keyspace));
}

Status apply(GroupState& state, const SetKeyFeed& command, Version version, api::CommandResult& result) {
  if (command.keyspace > api::kKeyspaceIdMax) return refuse(result, ErrorCode::kInvalidArgument, "no such keyspace");
  if (command.bytes_max == 0) state.feeds.end(state.draft, key_feed_of(command.keyspace));
  if (command.bytes_max != 0) begin_key_feed(state, command.keyspace, command.bytes_max, version);
  result.applied = true;
  return {};
}

Status apply(GroupState& state, const SetVersion& command, Version, api::CommandResult& result) {
  if (command.version <= state.stored_version) return {};
  state.stored_version = command.version;
  state.draft.put_raw(engine::Family::kMeta, kClusterVersionKey, write_fields(state.stored_version));
  result.applied = true;
  return {};
}

Status apply(GroupState& state, const SetEpoch& command, Version, api::CommandResult& result) {
  if (command <= state.epoch) return {};
  // Readers may have seen changes that the recovery has lost. The feeds begin anew, so they are told of a gap.
  if (command.recoveries > state.epoch.recoveries) {
    for (const auto& [keyspace, limits] : state.feeds.limits()) state.feeds.end(state.draft, keyspace);
  }
  if (!state.epoch.imports.empty()) state.next_deadline = WallMillis(0);  // due() has skipped their keys
  state.epoch = command;
  state.draft.put_raw(engine::Family::kMeta, kEpochKey, write_fields(state.epoch));
  result.applied = true;
  return {};
}

}  // namespace flux::kv
