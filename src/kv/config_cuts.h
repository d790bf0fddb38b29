// Applies a configuration to the table of a group's shards, as a pure function.
#pragma once

#include <span>
#include <vector>

#include "base/status.h"
#include "kv/shards.h"

namespace flux::kv {

// Returns the table after `config`. A shard that does not change keeps its record and its migration log; a split or
// merge moves no data. kInvalidArgument: the cuts contradict each other. kPrecondition: they do not match the table,
// for example because they leave out a range that is served here. Such a configuration is refused, so that a mistake in
// it does not lose data. REQUIRES: the table is settled.
Result<std::vector<ShardInfo>> cut_table(std::span<const ShardInfo> table, GroupId own, const ApplyConfig& config);

// Returns the records of the shards that a command adds to the table, in order. Fails as cut_table() does.
Result<std::vector<ShardInfo>> new_shards(std::span<const ShardInfo> table, const AddShards& command);

}  // namespace flux::kv
