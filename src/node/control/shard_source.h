// The source's answers to the destination of a shard that moves: the next chunk of the shard, and its release at the
// end. The destination asks for them through its ShardMover.
#pragma once

#include "api/admin_service.h"
#include "kv/shard_command.h"
#include "node/replica/replica.h"

namespace flux::node {

using Exported = absl::AnyInvocable<void(Result<kv::ShardChunk>)>;

// Passes on the next chunk of a shard, from any replica of its group. If this replica leads, it also drops the part of
// the migration log that the destination has read. kUnavailable if the replica cannot be read now.
// `done` may run inside the call. `limits` must outlive the replica.
void export_shard(Replica& replica, const api::StateLimits& limits, const kv::ExportRequest& request, Exported done);

// Lets the group erase a shard, because the destination has everything that was frozen at configuration `num`.
void propose_release(Replica& replica, ShardId shard, ConfigNum num, api::AdminDone done);

}  // namespace flux::node
