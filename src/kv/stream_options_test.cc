// Goal: streams keep the producers and the consumers' times of cluster version 3, and older logs replay as they did.
#include <fmt/core.h>
#include <gmock/gmock.h>

#include "engine/testing/engine_fixture.h"
#include "kv/snapshot_store.h"
#include "kv/testing/shard_group.h"
#include "types/stream_contents.h"
#include "types/testing/words.h"

namespace flux::kv::testing {
namespace {

using ::testing::ElementsAre;
using types::testing::Line;

class StreamOptionsTest : public ::testing::Test {
 protected:
  StreamOptionsTest() {
    EXPECT_TRUE(group.configure(1, {cut(Cut::kOwn, 1), cut(Cut::kOwn, 2)}) && group.did(SetVersion{kVersion2}));
  }
  void TearDown() override { group.expect_replicas_agree(); }
  void finalize() { EXPECT_TRUE(group.did(SetVersion{kVersion3})); }

  api::CommandResult run(std::string_view words) {
    const Line line = types::testing::split_words(words);
    return group.run(types::testing::parse_line(line).operation());
  }
  Line call(std::string_view words) {
    const api::CommandResult result = run(words);
    EXPECT_EQ(result.code, ErrorCode::kOk) << words << ": " << result.value;
    return types::testing::leaves_of(result.value);
  }
  // The first value of a name in an answer of XINFO.
  std::string fact(std::string_view words, std::string_view name) {
    const Line all = call(words);
    const auto found = std::ranges::find(all, name);
    return all.end() - found < 2 ? "(none)" : found[1];
  }
  void add_entries(int first, int last) {
    for (int i = first; i <= last; ++i) call(fmt::format("xadd x {}-1 f v", i));
  }
  std::string contents(std::string_view key) {
    group.machine().read({.what = api::GetRequest{.keys = {&key, 1}, .query = {api::Aspect::kContents}}}, {}, rng,
                         group.outcome);
    return std::string(group.outcome.items.at(0).value);
  }
  api::CommandResult restore(std::string_view key, std::string_view bytes) {
    return group.run(api::Restore{.key = key, .type = api::ValueType::kStream, .contents = bytes, .replace = true});
  }

  engine::testing::Engines rocks{engine::testing::Kind::kRocks};
  ShardGroup group{1, &rocks.store()};
  Rng rng{7};
};

TEST_F(StreamOptionsTest, replies_and_effects_change_only_with_version_3) {
  call("zadd z 0.1 a");
  call("xgroup create x g 0 mkstream");
  add_entries(1, 2);
  call("xdel x 2-1");
  call("xgroup setid x g $");
  for (const bool is_final : {false, true}) {
    if (is_final) finalize();
    EXPECT_THAT(call("zscore z a"), ElementsAre(is_final ? "0.1" : "0.10000000000000001"));
    EXPECT_EQ(run("xreadgroup group g c streams x >").applied, is_final);
    EXPECT_EQ(run("xautoclaim x g d 0 0").applied, is_final);
    EXPECT_EQ(fact("xinfo consumers x g", "inactive"), is_final ? "-1" : "(none)");
    EXPECT_EQ(run("xsetid x 1-5").code, is_final ? ErrorCode::kInvalidArgument : ErrorCode::kOk);
    call("xsetid x 2-1");
  }
}

TEST_F(StreamOptionsTest, a_group_that_has_read_all_has_no_lag_after_trimming) {
  for (const bool is_final : {false, true}) {
    if (is_final) finalize();
    group.run(api::Delete{.key = "x"});
    add_entries(1, 50);
    call("xgroup create x g 0");
    call("xreadgroup group g c count 5 streams x >");
    call("xtrim x maxlen 5");
    call("xreadgroup group g c streams x >");
    EXPECT_EQ(fact("xinfo groups x", "lag"), is_final ? "0" : "40");
  }
}

TEST_F(StreamOptionsTest, a_name_is_kept_for_its_time_and_within_the_most_of_its_producer) {
  finalize();
  call("xadd x 1-1 f v");
  call("xcfgset x idmp-duration 10 idmp-maxsize 2");
  const Line first = call("xadd x idmp p a * f v"), other = call("xadd x idmp q a * f v");
  EXPECT_NE(first, other);
  const Line second = call("xadd x idmp p b * f v");
  EXPECT_EQ(call("xadd x idmp p a * f w"), first);
  call("xadd x idmp p c * f v");
  EXPECT_EQ(call("xadd x idmp p b * f v"), second);
  EXPECT_NE(call("xadd x idmp p a * f v"), first);
  group.now_ms += 9'000;
  EXPECT_EQ(call("xadd x idmp q a * f v"), other);
  group.now_ms += 1'000;
  EXPECT_EQ(fact("xinfo stream x", "iids-tracked"), "0");
  EXPECT_NE(call("xadd x idmp q a * f v"), other);
  EXPECT_EQ(contents("x").find("\1p\1c"), std::string::npos) << "expired names are erased";
}

TEST_F(StreamOptionsTest, producers_and_times_are_copied_and_come_in_pieces) {
  finalize();
  call("xgroup create x g 0 mkstream");
  for (size_t i = 0; i < 300; ++i) {
    call(fmt::format("xadd x idmp p{} {}{} * f v", i % 5, std::string(i * 7 % 400, 'n'), i));
    call(fmt::format("{} x g c{}{}", i % 3 == 0 ? "xgroup createconsumer" : "xautoclaim", i, i % 3 == 0 ? "" : " 0 0"));
    call(fmt::format("xreadgroup group g d{} streams x >", i % 40));
  }
  const std::string whole = contents("x");
  EXPECT_TRUE(restore("restored", whole).applied);
  EXPECT_TRUE(group.run(api::Copy{.source = "x", .destination = "copy"}).applied);
  for (const std::string_view key : {"restored", "copy"}) {
    EXPECT_EQ(contents(key), whole);
    EXPECT_EQ(call(fmt::format("xadd {} idmp p0 0 * f v", key)), call("xadd x idmp p0 0 * f v"));
  }
  const std::string key = api::encoded_key({}, "x");
  engine::PinnedValue value;
  ASSERT_TRUE(group.engine().get(engine::Family::kData, key, value).value());
  std::string joined;
  EXPECT_TRUE(export_pieces(*group.engine().snapshot(), key, read_record(value.view()).value(), 500,
                            [&](std::string_view piece, bool) { return joined += piece, true; })
                  .ok());
  EXPECT_EQ(joined, contents("x"));
}

TEST_F(StreamOptionsTest, contents_are_checked_and_need_their_version) {
  const auto with = [](const std::vector<types::StreamRecord>& records) {
    std::string bytes;
    for (const types::StreamRecord& record : records) Encoder(bytes).bytes(write_fields(record));
    return bytes;
  };
  const types::StreamProduced name{"p", "a", {1, 1}};
  const std::string valid = with({types::StreamProducing(), name});
  EXPECT_EQ(restore("x", valid).code, ErrorCode::kInvalidArgument);
  add_entries(1, 1);
  for (const std::string_view words : {"xadd x idmp p a * f v", "xcfgset x idmp-maxsize 5"})
    EXPECT_THAT(run(words).value, ::testing::StartsWith("needs cluster version 3"));
  finalize();
  EXPECT_TRUE(restore("x", valid).applied);
  for (const std::string& malformed :
       {with({name}), with({types::StreamProducing(), name, name}), with({types::StreamProducing{.names_max = 0}}),
        with({types::StreamProducing(), types::StreamProduced()}), with({types::StreamActivity{"g", "c", {}}})}) {
    EXPECT_EQ(restore("x", malformed).code, ErrorCode::kInvalidArgument);
  }
}

TEST_F(StreamOptionsTest, forged_producers_stop_no_replica) {
  finalize();
  const Line line = types::testing::split_words("xadd x acked idmp p a maxlen 3 * f v");
  for (int round = 0; round < 500; ++round) {
    types::Parsed parsed = types::testing::parse_line(line);
    parsed.arguments[rng.below(parsed.arguments.size())] =
        static_cast<char>(rng.chance(0.5) ? rng.below(4) : rng.next());
    group.run(parsed.operation());
    group.now_ms += rng.below(20'000);
  }
  EXPECT_TRUE(restore("copy", contents("x")).applied);
}

TEST_F(StreamOptionsTest, claim_takes_the_most_idle_entries_before_new_ones) {
  finalize();
  add_entries(1, 5);
  call("xgroup create x g 0");
  call("xreadgroup group g c count 4 streams x >");
  call("xclaim x g c 0 3-1 idle 9000");
  call("xclaim x g c 0 1-1 2-1 idle 5000");
  call("xdel x 2-1");
  EXPECT_THAT(call("xreadgroup group g d count 1 claim 4000 streams x >"),
              ElementsAre("x", "3-1", "f", "v", "9003", "2"));
  EXPECT_THAT(call("xreadgroup group g d claim 4000 streams x >"),
              ElementsAre("x", "1-1", "f", "v", "5003", "2", "5-1", "f", "v", "0", "0"));
}

}  // namespace
}  // namespace flux::kv::testing
