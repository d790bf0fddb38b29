#include "ctrl/apply.h"
#include "kv/entry_codec.h"
#include "kv/shard_command.h"
#include "node/peer_messages.h"
#include "samples.h"

namespace flux::golden {

Samples samples_of_version_2() {
  const VersionRange versions{kVersion1, kVersion2};
  std::string header;
  kv::begin_entry(header);
  Entry entry{.type = EntryType::kCommand, .data = SharedBytes(header)};
  kv::mark_version_0(entry);
  std::string guard;
  const api::Command since =
      api::Compare{.key = "k", .condition = api::Condition::kIfAbsentSince, .if_version = Version(7)};
  FLUX_CHECK(api::append_request(guard, {.commands = {&since, 1}, .branches = {.compares = 1}}).ok());
  kv::ShardChunk chunk;
  chunk.has_key_feed = true;
  chunk.key_feed_bytes = 3;
  kv::ShardChunk repaired;
  repaired.has_own_clock = true;
  repaired.own_clock = WallMillis(5);
  return {
      {"controller/renew_node", ctrl::encode_command({.body = ctrl::RenewNode{NodeId(3)}})},
      {"controller/set_version", ctrl::encode_command({.body = ctrl::SetVersion{kVersion2, {NodeId(3)}}})},
      {"controller/set_version/state", ctrl::encode_state({.version = kVersion2})},
      {"entry/of_version_0", std::string(entry.data.view())},
      {"file/identity",
       node::encode_identity({.pinned = kVersion2, .version_0_logs = {{GroupId(3), {ConfigNum(4), Term(5)}}}})},
      {"greeting", net::encode_hello({.name = "n", .versions = versions})},
      {"operation/34", guard},
      {"peer/versions", write_fields(node::VersionCall{kVersion2})},
      {"peer/versions/reply", write_fields(node::VersionReply{"r", versions, "o", {{GroupId(3), kVersion2}}})},
      {"shard/13", kv::encode(kv::SetVersion{kVersion2})},
      {"shard/14", kv::encode(kv::SetKeyFeed{KeyspaceId(2), 3})},
      {"shard/15", kv::encode(kv::RepairClock{Version(7)})},
      {"shard/chunk/key_feed", kv::encode(chunk)},
      {"shard/chunk/own_clock", kv::encode(repaired)},
  };
}

}  // namespace flux::golden
