#include "api/backup_calls.h"
#include "api/functions.h"
#include "api/read_codec.h"
#include "api/request_codec.h"
#include "ctrl/apply.h"
#include "index/group_reads.h"
#include "index/terms.h"
#include "kv/entry_codec.h"
#include "kv/indexes.h"
#include "kv/locks.h"
#include "kv/shard_command.h"
#include "node/peer_messages.h"
#include "node/upkeep/cut_judge.h"
#include "raft/membership.h"
#include "samples.h"
#include "server/script_call.h"

namespace flux::golden {

namespace {

Samples samples_of_standbys() {
  const auto command = [](ctrl::CommandBody body) { return ctrl::encode_command({.body = std::move(body)}); };
  const api::Fork fork{
      GroupId(3), {Index(4), Term(5)}, WallMillis(6), NodeId(7), api::Verdict::kFenced, 8, WallMillis(9), 10};
  ctrl::State state{.version = kVersion2};
  state.topology = {
      {{NodeId(3), api::NodeRole::kReader}}, {{NodeId(4), {"r", "z"}}}, {"l"}, ReplicationMode::kSemi, 5, 6, 7, 8,
      {{GroupId(9), {NodeId(10)}}}};
  raft::Membership membership;
  membership.voters = {NodeId(3)};
  membership.learners = {NodeId(4), NodeId(5)};
  membership.rule = {ReplicationMode::kAsync, {NodeId(4)}, Micros(6), 7};
  membership.outgoing_rule = {ReplicationMode::kFull, {NodeId(5)}, {}, 8};
  std::string rules, read, lineage;
  Encoder encoder(rules);
  raft::encode(encoder, membership);
  const api::Position position{GroupId(3), Index(4), {}, ConfigNum(5), 6};
  const api::ReadRequest copies{.what = api::CopiesRequest{GroupId(7), 8, ReplicationMode::kFull, Millis(9)},
                                .consistency = api::Consistency::kSession,
                                .after = {&position, 1}};
  FLUX_CHECK(api::OwnedRead::encode(copies, read).ok());
  api::append_lineage(lineage, position, {&position, 1});
  return {
      {"controller/add_node_as", command(ctrl::AddNodeAs{{.cores = 4}, api::NodeRole::kReader})},
      {"controller/announce_site", command(ctrl::AnnounceSite{NodeId(3), {"r", "z"}})},
      {"controller/prefer_leaders", command(ctrl::PreferLeaders{{"r", "s"}})},
      {"controller/promote", command(ctrl::Promote{{NodeId(3)}})},
      {"controller/recover",
       command(ctrl::Recover{
           {.id = api::TimelineId(2), .forks = {fork}, .removed = {NodeId(11)}}, {NodeId(12)}, {}, {NodeId(13)}})},
      {"controller/set_mode", command(ctrl::SetMode{ReplicationMode::kFull, 4, true})},
      {"controller/set_role", command(ctrl::SetRole{NodeId(3), api::NodeRole::kStandby})},
      {"controller/set_standby_copies", command(ctrl::SetStandbyCopies{4})},
      {"controller/topology/state", ctrl::encode_state(state)},
      {"greeting/excluded",
       net::encode_hello({.name = "n", .versions = {kVersion1, kVersion2}, .recovery = 3, .excluded = NodeId(4)})},
      {"lineage", lineage},
      {"membership/rules", rules},
      {"read/copies", read},
  };
}

api::IndexDefinition sample_index() {
  return {3,     {KeyspaceId(4), api::KeyspaceKind::kRange},
          "i",   api::IndexSource::kJson,
          {"p"}, {{"t", "$.t", api::FieldKind::kTag, ",", false, true}, {"n", "$.n", api::FieldKind::kNumeric}}};
}

Samples samples_of_indexes() {
  const api::IndexDefinition definition = sample_index();
  const index::Row row{WallMillis(5),
                       false,
                       {{index::tag_term(definition, 0, std::string("A\0\xC3\x84", 4)), WallMillis(6)},
                        {index::tag_term(definition, 0, std::string(300, 'x')).substr(230)},
                        {index::number_term(1, -1.5)}}};
  const index::Condition condition{
      {{index::Condition::Kind::kTerms, 0, {{"a", "b"}}}, {index::Condition::Kind::kNor, 1}}};
  const kv::ShardChunk chunk{.items = {{.key = "k", .record = "r", .rows = {{3, "w"}}}}};
  ctrl::State state;
  state.indexes = {{3, definition}};
  return {
      {"controller/command/46", ctrl::encode_command({{}, ctrl::CreateIndex{"k", definition}})},
      {"controller/command/47", ctrl::encode_command({{}, ctrl::DropIndex{3}})},
      {"controller/command/48", ctrl::encode_command({{}, ctrl::ConfirmIndex{3}})},
      {"controller/command/50", ctrl::encode_command({{}, ctrl::NoteImport{1, {KeyspaceId(2)}, {3, "s", true, 4}, 5}})},
      {"controller/command/51", ctrl::encode_command({{}, ctrl::EndImport{3, {KeyspaceId(2)}}})},
      {"controller/state/7", ctrl::encode_state(state)},
      {"index/answer",
       write_fields(index::GroupAnswer{{{"a", "b"}}, true, 3, 4, 5, {{"k", "r", {{"n", "v"}}}}, {"f"}, "c"})},
      {"index/question/1",
       write_fields(index::GroupQuestion{3, index::Lookup{condition, 1, true, "a", 4, true, {{"n", "p"}}}})},
      {"index/question/2", write_fields(index::GroupQuestion{3, index::ListUnique{"c"}})},
      {"index/question/3", write_fields(index::GroupQuestion{3, index::Audit{"c"}})},
      {"index/row", kv::rows_prefix(3) + kv::entries_prefix(3) + write_fields(row)},
      {"index/state", write_fields(kv::IndexState{definition, {{"a", "b"}}, true})},
      {"shard/chunk/rows", kv::encode(chunk)},
      {"shard/command/18", kv::encode(kv::BeginIndex{definition})},
      {"shard/command/19", kv::encode(kv::BuildIndex{3})},
      {"shard/command/20", kv::encode(kv::EndIndex{3})},
  };
}

Samples samples_of_eviction() {
  ctrl::State state;
  state.eviction = {{KeyspaceId(2), api::EvictionPolicy::kVolatileTtl}};
  return {
      {"controller/command/49", ctrl::encode_command({{}, ctrl::SetEviction{"k", api::EvictionPolicy::kAllKeysLru}})},
      {"controller/state/8", ctrl::encode_state(state)},
      {"peer/eviction", write_fields(node::EvictionReport{GroupId(3), 4, {5, 6}})},
      {"shard/command/21", kv::encode(kv::Evict{{{"k", Version(7)}}})},
  };
}

Samples samples_of_transactions() {
  const kv::BatchId id{GroupId(3), ConfigNum(4), 5, Term(6), 7};
  const kv::Age age{8, GroupId(9)};
  const kv::CommitTime time{Version(10), WallMillis(11), true};
  const api::KeyRange range{"a", "b"};
  const std::string effect =
      write_fields(kv::Effect{kv::Effect::Kind::kPutPart, api::ChangeCause::kPut, Version(3), "k", "n", "v", "e"});
  const kv::Decision decision{time, {{GroupId(12), ConfigNum(13), Version(14), effect}}};
  const kv::Step steps[] = {kv::Lock{id, age, {{"k", true}}, {range}, true, {range}},
                            kv::Decide{id, decision, {id}},
                            kv::Reply{"r", {15, 16}},
                            kv::Finish{id, Version(14), time, effect},
                            kv::Forget{{id}},
                            kv::Run{"r"},
                            kv::Fetch{id, Index(12), {{"k", false}}, {{true, range, 13}}},
                            kv::Push{id, true}};
  std::string use;
  const api::Command command = api::UseKeyspace{"n", {KeyspaceId(3), api::KeyspaceKind::kRange}, true};
  FLUX_CHECK(api::append_request(use, {.commands = {&command, 1}}).ok());
  const kv::Fetched fetched{Version(3),
                            Version(4),
                            WallMillis(5),
                            6,
                            {KeyspaceId(7)},
                            {{"k", "r", true, Version(8), {"c"}}},
                            {{true, range, {{"p", "v", false}}}},
                            {sample_index()},
                            {{"c", {"k"}}}};
  Samples samples = {{"operation/39", use},
                     {"transaction/decision", write_fields(decision)},
                     {"transaction/fetched", write_fields(fetched)},
                     {"transaction/lock", write_fields(kv::HeldLock{id, age, Version(10), {"k"}, {range}})}};
  for (const kv::Step& step : steps) {
    samples[fmt::format("operation/38/{}", step.index() + 1)] = kv::encode_step(step).value();
  }
  return samples;
}

}  // namespace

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
  api::RunEncoder writes({});
  FLUX_CHECK(writes.add(api::Delete{.key = "k"}) && writes.add(api::Increment{.key = "l", .delta = 3}));
  std::string reads;
  const std::string_view keys[] = {"k", "l"};
  const api::Query queries[] = {{api::Aspect::kHashValueSize, "f"}, {}};
  FLUX_CHECK(api::OwnedRead::encode({.what = api::GetRequest{.keys = keys, .run = queries}}, reads).ok());
  ctrl::State upkept{.version = kVersion2};
  upkept.upkeep = {.timelines = {{.id = api::TimelineId(3)}},
                   .restore_steps = 1,
                   .restore = api::OpenRestore{.cut = 4},
                   .backups = {{api::RepositoryId(5), {.place = "p"}}},
                   .scrubs = {{kControlGroup, {WallMillis(6), Index(7), {{NodeId(8), 9}}, 9, {}, {}, 10, true}}}};
  const api::GroupLife life{GroupId(3), ConfigNum(4)};
  const api::TimelineId timeline(5);
  const EntryId last{Index(6), Term(7)};
  Samples samples = {
      {"call/backup", write_fields(std::vector<api::BackupCall>{
                          api::TakeCut{true}, api::ReadLog{timeline, life, last, 8, Index(9)},
                          api::OpenBase{timeline, life, 8, Index(9)}, api::ReadBase{NodeId(3), 4, 5},
                          api::CloseBase{NodeId(3), 4}, api::SendReport{api::RepositoryId(3), {}}})},
      {"call/backup/base", write_fields(api::OpenedBase{NodeId(3), last, 8})},
      {"call/restore",
       write_fields(std::vector<api::RestoreCall>{
           api::GetState{}, api::SubmitCommand{"c"}, api::MakeKeyspace{"k", api::KeyspaceKind::kRange, 3, 4, {"m"}},
           api::LoadKeys{"r"}, api::LoadScripts{{{"s", "t"}}}, api::CountKeys{}})},
      {"call/restore/libraries", write_fields(api::RestoreCall(api::LoadLibraries{"l"}))},
      {"functions/call",
       write_fields(server::ScriptCall{"k", {"a"}, {"b"}, true, false, true, true, {"f", false, true}})},
      {"functions/change", write_fields(api::LibraryChange{api::LibraryChange::Kind::kRestoreReplace, "p"})},
      {"functions/libraries", write_fields(api::Libraries{{"l", {"c", {{"f", "d", {"no-writes"}}, {"g", {}, {}}}}}})},
      {"controller/upkeep/state", ctrl::encode_state(upkept)},
      {"operation/35", load},
      {"operation/36", std::move(writes).finish()},
      {"read/run", reads},
      {"peer/survey",
       write_fields(node::ReplicaPosition{life, Term(5), true, last, Index(8), {NodeId(9)}, {NodeId(10)}})},
      {"shard/16", kv::encode(kv::SetEpoch{3, 4, 5, {{KeyspaceId(6), 7}}})},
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
  samples.merge(samples_of_eviction());
  samples.merge(samples_of_indexes());
  samples.merge(samples_of_transactions());
  samples.merge(samples_of_standbys());
  samples.merge(samples_of_types(kVersion2));
  return samples;
}

}  // namespace flux::golden
