#include "kv/shard_command.h"

#include <fmt/core.h>
#include "base/format_versions.h"

namespace flux::kv {
namespace {

// A reply whose sequence is not above the one before has no meaning, and would give a chunk a second encoding.
Status check(const ShardChunk& chunk) {
  for (const MovedSession& session : chunk.sessions) {
    uint64_t above = session.low;
    for (const MovedSession::Reply& reply : session.replies) {
      if (reply.sequence <= above) return Status(ErrorCode::kCorruption, "the replies of a session are out of order");
      above = reply.sequence;
    }
  }
  return {};
}

}  // namespace

std::string_view to_string(ShardState state) {
  switch (state) {
    case ShardState::kServing:
      return "serving";
    case ShardState::kPulling:
      return "pulling";
    case ShardState::kBePulling:
      return "be_pulling";
    case ShardState::kGcing:
      return "gcing";
    case ShardState::kStaged:
      return "staged";
    case ShardState::kErasing:
      return "erasing";
  }
  return "unknown";
}

SetEpoch SetEpoch::of(const api::Upkeep& upkeep) {
  SetEpoch epoch{upkeep.recoveries, upkeep.restore_steps, upkeep.import_steps};
  for (const auto& [keyspace, import] : upkeep.imports) epoch.imports[keyspace] = import.id;
  return epoch;
}

std::string encode(const ShardCommand& command) { return write_fields(command); }

Result<ShardCommand> decode_shard_command(std::string_view bytes) {
  const auto kind = static_cast<uint8_t>(bytes.empty() ? 1 : bytes.front());
  if (kind > std::variant_size_v<ShardCommand>) {
    return Status(ErrorCode::kUnsupported, fmt::format("shard command {} is not known to this version", kind));
  }
  FLUX_TRY(ShardCommand command, read_fields<ShardCommand>(bytes, "a shard command"));
  if (const auto* import = std::get_if<Import>(&command)) FLUX_RETURN_IF_ERROR(check(import->chunk));
  if (const auto* begin = std::get_if<BeginIndex>(&command)) {
    const api::KeyspaceRef keyspace = begin->index.keyspace;
    if (!begin->index.check().ok() || keyspace.id == KeyspaceId() || keyspace.id > api::kKeyspaceIdMax)
      return Status(ErrorCode::kCorruption, "the definition of an index is malformed");
  }
  if (const auto* set = std::get_if<SetVersion>(&command)) FLUX_RETURN_IF_ERROR(check_version_known(set->version));
  return command;
}

ClusterVersion version_needed(const ShardCommand& command) {
  static_assert(has_version(Numbering::kShardCommand, std::variant_size_v<ShardCommand>));
  // The controller has made sure that all nodes know SetVersion.
  if (std::holds_alternative<SetVersion>(command)) return kVersion1;
  if (const auto* begin = std::get_if<BeginIndex>(&command)) return begin->index.version_needed();
  const auto* import = std::get_if<Import>(&command);
  if (import != nullptr && (import->chunk.has_key_feed || import->chunk.has_own_clock)) return kVersion2;
  const auto has_rows = [](const ChunkItem& item) { return !item.rows.empty(); };
  if (import != nullptr && std::ranges::any_of(import->chunk.items, has_rows)) return kVersion2;
  return version_of(Numbering::kShardCommand, command.index() + 1);
}

std::string encode(const ShardChunk& chunk) { return write_fields(chunk); }

Result<ShardChunk> decode_shard_chunk(std::string_view bytes) {
  FLUX_TRY(ShardChunk chunk, read_fields<ShardChunk>(bytes, "a chunk of a shard"));
  FLUX_RETURN_IF_ERROR(check(chunk));
  return chunk;
}

std::string encode(const ExportRequest& request) { return write_fields(request); }

Result<ExportRequest> decode_export_request(std::string_view bytes) {
  return read_fields<ExportRequest>(bytes, "a request for a chunk of a shard");
}

}  // namespace flux::kv
