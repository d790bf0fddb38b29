#include "node/control/shard_source.h"

#include <utility>

namespace flux::node {
namespace {

void trim_migration_log(Replica& replica, const api::StateLimits& limits, const kv::ExportRequest& request) {
  for (const kv::ShardInfo& shard : replica.state_machine().shards()) {
    if (shard.shard != request.shard || !shard.migration_log) continue;
    if (shard.migration_log->epoch != request.from.log_epoch) continue;
    if (request.from.log_next < shard.migration_log->first + limits.migration_log_trim_records()) return;
    const std::string bytes = kv::encode(
        kv::TrimMigrationLog{.shard = shard.shard, .epoch = request.from.log_epoch, .through = request.from.log_next});
    const api::Command commands[] = {api::ShardChange{.bytes = bytes}};
    // If the command is refused, the next chunk tries again.
    return replica.write({.commands = commands}, [](const api::WriteReply&) {});
  }
}

Result<kv::ShardChunk> export_now(Replica& replica, const api::StateLimits& limits, const kv::ExportRequest& request) {
  if (!replica.running()) {
    return Status(ErrorCode::kUnavailable, "this replica has stopped: " + replica.halt_reason().message());
  }
  if (!replica.is_readable()) return Status(ErrorCode::kUnavailable, "this replica is about to change; try again");
  if (replica.leads()) trim_migration_log(replica, limits, request);
  return replica.state_machine().export_chunk(request);
}

}  // namespace

void export_shard(Replica& replica, const api::StateLimits& limits, const kv::ExportRequest& request, Exported done) {
  replica.between_entries(
      [&replica, &limits, request, done = std::move(done)]() mutable { done(export_now(replica, limits, request)); });
}

void propose_release(Replica& replica, ShardId shard, ConfigNum num, api::AdminDone done) {
  const std::string bytes = kv::encode(kv::Release{.shard = shard, .num = num});
  const api::Command commands[] = {api::ShardChange{.bytes = bytes}};
  replica.write({.commands = commands}, [done = std::move(done)](const api::WriteReply& reply) mutable {
    if (!reply.status.ok()) return done(reply.status);
    const api::CommandResult& result = reply.results.at(0);
    done(result.code == ErrorCode::kOk ? Status() : Status(result.code, result.value));
  });
}

}  // namespace flux::node
