#include "kv/testing/shard_group.h"
#include "samples.h"
#include "types/testing/words.h"

namespace flux::golden {

namespace {

using types::testing::Line;

// The stored bytes of a stream with producers, and with consumers that have polled in vain.
Samples samples_of_stream_of_version_3() {
  kv::testing::ShardGroup group(1);
  group.configure(1, {kv::testing::cut(kv::ShardCut::Kind::kOwn, 1), kv::testing::cut(kv::ShardCut::Kind::kOwn, 2)});
  group.did(kv::SetVersion{kVersion3});
  std::string calls;
  for (const std::string_view call :
       {"xgroup create x g 0 mkstream", "xreadgroup group g c streams x >", "xadd x idmp p i * f v",
        "xadd x idmpauto q * f v g w", "xreadgroup group g d streams x >", "xreadgroup group g d streams x >"}) {
    const Line line = types::testing::split_words(call);
    const types::Parsed parsed = types::testing::parse_line(line);
    if (line[0] == "xadd") calls += write_fields(parsed.operation());
    group.run(parsed.operation());
  }
  const std::string_view key = "x";
  Rng rng(1);
  group.machine().read({.what = api::GetRequest{.keys = {&key, 1}, .query = {api::Aspect::kContents}}}, {}, rng,
                       group.outcome);
  return {{"stream/calls", calls},
          {"stream/contents", std::string(group.outcome.items.at(0).value)},
          {"stream/parts",
           write_fields(engine::content_hash(*group.engine().snapshot(), engine::Family::kParts, {}, {}).value())}};
}

// The stored bytes of a document with leaves, branches and names, as it is made and after changes, and of a
// name of IDMPAUTO.
Samples samples_of_document() {
  kv::testing::ShardGroup group(1);
  group.configure(1, {kv::testing::cut(kv::ShardCut::Kind::kOwn, 1), kv::testing::cut(kv::ShardCut::Kind::kOwn, 2)});
  group.did(kv::SetVersion{kVersion4});
  std::string members = R"("\u00e4":[])", numbers = "0";
  for (int i = 0; i < 2'000; ++i) {
    members += ",\"m" + std::to_string(i) + "\":true";
    numbers += ',' + std::to_string(i);
  }
  std::string stored;
  for (const Line& line : {Line{"json.set", "d", "$", R"({"a":[)" + numbers + R"(],"o":{)" + members + "}}"},
                           Line{"json.set", "small", "$", "1"}, Line{"json.set", "d", "$.o.m7", '[' + numbers + ']'},
                           Line{"json.del", "d", "$.o['m8','m1999']"}, Line{"json.arrtrim", "d", "a", "1990", "-1"},
                           Line{"xadd", "x", "idmpauto", "q", "*", "f", "v", "g", "w"}}) {
    group.run(types::testing::parse_line(line).operation());
    for (const engine::Family family : {engine::Family::kData, engine::Family::kParts})
      stored += write_fields(engine::content_hash(*group.engine().snapshot(), family, {}, {}).value());
  }
  return {{"types/documents", stored}};
}

}  // namespace

Samples samples_of_types(ClusterVersion version) {
  kv::testing::ShardGroup group(1);
  group.configure(1, {kv::testing::cut(kv::ShardCut::Kind::kOwn, 1), kv::testing::cut(kv::ShardCut::Kind::kOwn, 2)});
  const auto stored = [&](engine::Family family) {
    return write_fields(engine::content_hash(*group.engine().snapshot(), family, {}, {}).value());
  };
  Samples samples;
  if (version >= kVersion3) group.did(kv::SetVersion{version});
  group.run(api::HashPut{.key = "h", .pairs = "\1f\1v"});
  for (const std::string_view sample : types::testing::kSampleCalls) {
    const Line line = types::testing::split_words(sample);
    const types::Parsed parsed = types::testing::parse_line(line);
    const types::Row& row = *types::find_row(parsed.number);
    if (row.version > version) continue;
    const std::string answer = group.run(parsed.operation()).value;
    if (row.version == version) samples["types/" + std::string(row.name)] = write_fields(parsed.operation()) + answer;
  }
  if (version == kVersion3) samples.merge(samples_of_stream_of_version_3());
  if (version == kVersion4) samples.merge(samples_of_document());
  if (version != kVersion2) return samples;
  samples["types/packed"] = stored(engine::Family::kData);
  const auto run = [&](const Line& line) { group.run(types::testing::parse_line(line).operation()); };
  run({"xgroup", "create", "x", "g", "0"});
  for (size_t i = 0; i < 900; ++i) {
    const std::string element = std::string(i * 37 % 350, 'e') + std::to_string(i);
    run({"lpush", "l", element});
    run({"sadd", "s", element});
    run({"zadd", "z", std::to_string(i % 7), element});
    run({"xadd", "x", "*", "f", element});
    if (i % 3 != 0) continue;
    run({"rpop", "l"});
    run({"spop", "s"});
    run({"zremrangebyrank", "z", std::to_string(i / 3), std::to_string(i / 3)});
    run({"xreadgroup", "group", "g", "c", "streams", "x", ">"});
  }
  samples["types/spread"] = stored(engine::Family::kData) + stored(engine::Family::kParts);
  samples["types/await"] =
      write_fields(types::Await{types::Await::Step::kWait, {WallMillis(3), 4}, {{api::ValueType::kStream, "g", "a"}}});
  samples["types/offer"] = write_fields(types::Offer{1, {"a"}});
  samples["types/change"] = write_fields(api::Change{.cause = api::ChangeCause::kOperation,
                                                     .key = "k",
                                                     .type = api::ValueType::kList,
                                                     .edits = "e",
                                                     .event = "llpush"});
  return samples;
}

}  // namespace flux::golden
