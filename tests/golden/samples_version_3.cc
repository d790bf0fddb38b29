#include "api/backup_calls.h"
#include "api/request_codec.h"
#include "api/survey.h"
#include "ctrl/command.h"
#include "kv/shard_command.h"
#include "kv/string_history.h"
#include "kv/txn_step.h"
#include "node/storage/identity.h"
#include "samples.h"

namespace flux::golden {

Samples samples_of_version_3() {
  const kv::BatchId id{.group = GroupId(1), .born = ConfigNum(2), .recoveries = 3, .term = Term(4), .number = 5};
  const api::Position position{GroupId(3), Index(4), Version(), ConfigNum(5), 6, Term(7)};
  std::string lineage;
  api::append_lineage(lineage, position, {&position, 1});
  const api::Command pop = api::Operation{.number = 28, .traits = 5, .keys = "\1q", .arguments = "x"};
  std::string mixed_run;
  const api::Command mixed[] = {api::Look{.key = "q"}, pop};
  FLUX_CHECK(api::append_request(mixed_run, {.commands = mixed, .mixed_run = api::MixedRun{1}}).ok());
  std::string with_offer;
  FLUX_CHECK(api::append_request(with_offer, {.commands = {&pop, 1}, .offer = 300}).ok());
  Samples samples = {
      {"request/mixed-run", mixed_run},
      {"request/offer", with_offer},
      {"lineage/term", lineage},
      {"controller/command/52", ctrl::encode_command({{}, ctrl::UndrainNode{NodeId(7)}})},
      {"controller/command/53", ctrl::encode_command({{}, ctrl::SetQuota{{.keyspace = "k", .bytes = 9, .rate = 0}}})},
      {"controller/command/54", ctrl::encode_command({{}, api::SettingChange{NodeId(2), "move-rate", "1MiB"}})},
      {"shard/command/22", kv::encode(kv::AddShards{ConfigNum(3), ConfigNum(2), {{ShardId(4), {"a", "b"}}}})},
      {"shard/command/18/missing_and_empty",
       kv::encode(
           kv::BeginIndex{{.id = 1,
                           .name = "i",
                           .prefixes = {"p"},
                           .schema = {{.name = "t", .path = "t", .indexes_missing = true, .indexes_empty = true}}}})},
      {"feed/chain", write_fields(kv::StringHistory::Chain{"key", Version(1), Version(2), 3, 4})},
      {"feed/place", write_fields(kv::StringHistory::Place{1, 2, 3})},
      {"identity", node::encode_identity({.pinned = kVersion3})},
      {"report/old_rocksdb", write_fields(api::NodeReport{.has_old_rocksdb = true})},
      {"report/longest_turn", write_fields(api::NodeReport{.longest_turn = api::LongestTurn{300, "reading"}})},
      {"backup/count_work",
       write_fields(api::BackupCall(api::CountWork{{GroupId(1), ConfigNum(2)}, Index(3), Index(4)}))},
      {"backup/work", write_fields(api::Work{.millis = 300})},
      {"transaction/prepare", write_fields(kv::Step(kv::Prepare{id, Version(6), 7, "effects"}))},
      {"transaction/prepared", write_fields(kv::Effect{.kind = kv::Effect::Kind::kPrepared, .version = Version(8)})},
  };
  samples.merge(samples_of_types(kVersion3));
  samples.merge(samples_of_etcd_store());
  return samples;
}

}  // namespace flux::golden
