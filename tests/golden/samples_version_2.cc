#include "api/backup_calls.h"
#include "ctrl/apply.h"
#include "kv/entry_codec.h"
#include "kv/shard_command.h"
#include "node/peer_messages.h"
#include "node/upkeep/cut_judge.h"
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
  std::string load;
  const api::Command piece =
      api::Load{"k", api::Load::Mode::kExact, api::ValueType::kHash, false, 3, 4, Version(5), WallMillis(6), "c"};
  FLUX_CHECK(api::append_request(load, {.commands = {&piece, 1}}).ok());
  ctrl::State upkept{.version = kVersion2};
  upkept.upkeep = {.timelines = {{.id = api::TimelineId(3)}},
                   .restore_steps = 1,
                   .restore = api::OpenRestore{.cut = 4},
                   .backups = {{api::RepositoryId(5), {.place = "p"}}},
                   .scrubs = {{kControlGroup, {WallMillis(6), Index(7), {{NodeId(8), 9}}, 9, {}, {}, 10, true}}}};
  const api::GroupLife life{GroupId(3), ConfigNum(4)};
  const api::TimelineId timeline(5);
  const EntryId last{Index(6), Term(7)};
  return {
      {"call/backup", write_fields(std::vector<api::BackupCall>{
                          api::TakeCut{true}, api::ReadLog{timeline, life, last, 8, Index(9)},
                          api::OpenBase{timeline, life, 8, Index(9)}, api::ReadBase{NodeId(3), 4, 5},
                          api::CloseBase{NodeId(3), 4}, api::SendReport{api::RepositoryId(3), {}}})},
      {"call/backup/base", write_fields(api::OpenedBase{NodeId(3), last, 8})},
      {"call/restore",
       write_fields(std::vector<api::RestoreCall>{
           api::GetState{}, api::SubmitCommand{"c"}, api::MakeKeyspace{"k", api::KeyspaceKind::kRange, 3, 4, {"m"}},
           api::LoadKeys{"r"}, api::LoadScripts{{{"s", "t"}}}, api::CountKeys{}})},
      {"controller/upkeep/state", ctrl::encode_state(upkept)},
      {"operation/35", load},
      {"peer/survey",
       write_fields(node::ReplicaPosition{life, Term(5), true, last, Index(8), {NodeId(9)}, {NodeId(10)}})},
      {"shard/16", kv::encode(kv::SetEpoch{3, 4})},
      {"shard/17", kv::encode(kv::Check{})},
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
