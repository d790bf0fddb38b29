#include "kv/testing/shard_group.h"
#include "samples.h"
#include "server/etcd/rules.h"
#include "types/etcd/sending.h"

namespace flux::golden {

Samples samples_of_etcd_store() {
  namespace etcd = types::etcd;
  kv::testing::ShardGroup group(1);
  group.configure(1, {kv::testing::cut(kv::ShardCut::Kind::kOwn, 1), kv::testing::cut(kv::ShardCut::Kind::kOwn, 2)});
  group.did(kv::SetVersion{kVersion3});
  Samples samples;
  const auto run = [&](const auto& request, etcd::Stamp stamp = {}) {
    const etcd::Encoded command = etcd::Encoded::of(stamp, request);
    const std::string answer = group.run(command.operation()).value;
    EXPECT_EQ(etcd::read_reply(answer).value().refusal, etcd::Refusal::kNone) << command.number;
    samples["etcd/" + std::to_string(command.number)] += write_fields(command.operation()) + answer;
  };
  const auto stored = [&](engine::Family family) {
    return write_fields(engine::content_hash(*group.engine().snapshot(), family, {}, {}).value());
  };
  const auto txn = [](etcd::Step step) { return etcd::Txn{{{.success = {step}}}}; };
  const std::string key("a\0b", 3);
  const server::etcd::Rules rules{.is_enabled = true,
                                  .secret = "s",
                                  .users = {{"u", {"hash", {"r"}}}},
                                  .roles = {{"r", {{"a", "b", server::etcd::Use::kBoth}}}}};

  run(etcd::BeginImport{.import = etcd::Import{7, 8}, .revision = 5});
  run(etcd::ImportEvents{write_fields(etcd::DatedEvent{{4, 0}, {key, 3, 2, 0, {}, "old"}}), 5}, {.import = 7});
  run(etcd::EndImport{5, 5}, {.import = 7});
  run(etcd::SetRules{write_fields(rules)}, {.rules = 0});
  run(etcd::Grant{9, 2});
  run(etcd::Txn{{{.comparisons = {{{key}, etcd::Comparison::Target::kVersion, etcd::Comparison::Relation::kGreater, 1}},
                  .success = {etcd::Put{key, "new", 9, true}, etcd::Nested{1}},
                  .failure = {etcd::Delete{{key}}}},
                 {.success = {etcd::Put{"c", "d"}}}}});
  run(txn(etcd::Delete{{"c", "d"}, true}));
  run(txn(etcd::Get{etcd::Range::all(), 5}));
  run(etcd::Tick{0, 1, {.ticks = 100}});
  run(etcd::Renew{{9, 10}});
  run(etcd::ReadHead());
  run(etcd::ReadKeys{.range = etcd::Range::all(), .revision = 6, .limit = 1});
  run(etcd::ReadValues{{{6, 1}}});
  run(etcd::ReadEvents{.range = etcd::Range::all(), .from = {6, 0}});
  run(etcd::ReadLease{9, ""});
  run(etcd::ReadLeases());
  run(etcd::ReadRules());
  samples["etcd/stored"] = stored(engine::Family::kData) + stored(engine::Family::kParts);
  Rng rng(1);
  group.machine().read({.what = api::GetRequest{.keys = {&etcd::kStoreKey, 1}, .query = {api::Aspect::kContents}}}, {},
                       rng, group.outcome);
  samples["etcd/contents"] = group.outcome.items.at(0).value;
  run(etcd::Revoke{9, {{etcd::Range::all()}}});
  run(etcd::Compact{7, true});
  run(etcd::Jump{true}, {.timeline = 1});
  samples["etcd/freed"] = stored(engine::Family::kData) + stored(engine::Family::kParts);
  run(etcd::Puts{{{key, "first"}, {key, "second"}}}, {.timeline = 1});
  return samples;
}

}  // namespace flux::golden
