// The commands on a group itself (shard_command.h), one function for each. A command may come late or twice, from a
// leader with old information. If it was carried out already, the result is OK and nothing changes. If it does not fit
// the state, it is refused in `result` and nothing changes. A returned error is the engine's.
#pragma once

#include <string>
#include <utility>

#include "kv/executor.h"

namespace flux::kv {

inline Status refuse(api::CommandResult& result, ErrorCode code, std::string why) {
  result.code = code;
  result.value = std::move(why);
  return {};
}

// --- Moves of shards (apply_shards.cc, shard_export.cc)
// Decodes the command, and checks that the records and replies in it can be decoded, too.
Result<ShardCommand> decode_whole(const api::ShardChange& change);
Status apply(GroupState& state, const ApplyConfig& command, Version version, api::CommandResult& result);
Status apply(GroupState& state, const AddShards& command, Version version, api::CommandResult& result);
Status apply(GroupState& state, const BeginMigrationLog& command, Version version, api::CommandResult& result);
Status apply(GroupState& state, const TrimMigrationLog& command, Version version, api::CommandResult& result);
Status apply(GroupState& state, const EndMigrationLog& command, Version version, api::CommandResult& result);
Status apply(GroupState& state, const BeginStaging& command, Version version, api::CommandResult& result);
Status apply(GroupState& state, const EndStaging& command, Version version, api::CommandResult& result);
Status apply(GroupState& state, const Import& command, Version version, api::CommandResult& result);
Status apply(GroupState& state, const Release& command, Version version, api::CommandResult& result);
Status apply(GroupState& state, const Confirm& command, Version version, api::CommandResult& result);
Status apply(GroupState& state, const EraseSome& command, Version version, api::CommandResult& result);
// See StateMachine::export_chunk().
Result<ShardChunk> export_chunk(GroupState& state, const ExportRequest& request);

// --- Feeds, the version and the epoch (apply_settings.cc)
Status apply(GroupState& state, const BeginFeed& command, Version version, api::CommandResult& result);
Status apply(GroupState& state, const EndFeed& command, Version version, api::CommandResult& result);
Status apply(GroupState& state, const SetKeyFeed& command, Version version, api::CommandResult& result);
Status apply(GroupState& state, const SetVersion& command, Version version, api::CommandResult& result);
Status apply(GroupState& state, const SetEpoch& command, Version version, api::CommandResult& result);
// Does nothing if the keyspace has a key feed.
void begin_key_feed(GroupState& state, KeyspaceId keyspace, uint64_t bytes_max, Version version);

// --- Indexes (apply_indexes.cc)
Status apply(GroupState& state, const BeginIndex& command, Version version, api::CommandResult& result);
Status apply(GroupState& state, const BuildIndex& command, Version version, api::CommandResult& result);
Status apply(GroupState& state, const EndIndex& command, Version version, api::CommandResult& result);
// Call it when the last key of a shard is erased.
void forget_unbuilt(GroupState& state, const ShardInfo& shard);

// --- These change keys (apply_eviction.cc, clock_repair.cc)
Status evict(Executor& executor, const Evict& command, Version version, api::CommandResult& result);
Status repair_clock(Executor& executor, const RepairClock& command, Version version, api::CommandResult& result);

}  // namespace flux::kv
