// Goal: an index agrees with its keys after any writes, at any point of its building, and wherever its keys move.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "api/elements.h"
#include "base/testing/expect_probe.h"
#include "engine/testing/engine_fixture.h"
#include "index/query.h"
#include "index/terms.h"
#include "kv/testing/shard_group.h"
#include "types/call.h"

namespace flux::kv::testing {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;
using ::testing::UnorderedElementsAre;

// Group 1 owns both shards. Each group has a second replica on RocksDB.
class IndexTest : public ::testing::Test {
 protected:
  IndexTest() {
    for (ShardGroup* const group : {&a, &b}) group->did(SetVersion{kVersion2});
    a.configure(1, {cut(Cut::kOwn, 1), cut(Cut::kOwn, 2)});
    b.configure(1, {});
  }
  void TearDown() override {
    for (ShardGroup* const group : {&a, &b}) group->expect_replicas_agree(), group->expect_log_makes_the_same();
  }

  void build(ShardGroup& group) const {
    group.did(BeginIndex{definition});
    while (group.did(BuildIndex{definition.id})) {
    }
  }
  static api::WriteReply hset(ShardGroup& group, std::string_view key, const std::vector<std::string_view>& pairs) {
    return group.ask(api::HashPut{.key = key, .pairs = api::write_strings(pairs)});
  }
  void call(const std::vector<std::string_view>& words) { a.run(types::Call::parse(words, {}, 0)->command()); }

  index::GroupAnswer ask(ShardGroup& group, decltype(index::GroupQuestion::what) what, WallMillis wall = {}) {
    const std::string question = write_fields(index::GroupQuestion{definition.id, std::move(what)});
    group.machine().read({.what = api::IndexRequest{GroupId(group.id), question}}, wall, rng, group.outcome);
    EXPECT_TRUE(group.outcome.status.ok()) << group.outcome.status.to_string();
    return read_fields<index::GroupAnswer>(group.outcome.items.at(0).value, "").value();
  }
  index::Lookup lookup(std::string_view query) const {
    return {.condition = index::parse_query(definition, query, {}).value(), .limit = index::kMatchesMax};
  }
  static std::vector<std::string> keys_of(const index::GroupAnswer& answer) {
    std::vector<std::string> keys;
    for (const index::Match& match : answer.matches) keys.push_back(match.key);
    return keys;
  }
  std::vector<std::string> found(ShardGroup& group, std::string_view query) {
    const index::GroupAnswer answer = ask(group, lookup(query));
    EXPECT_TRUE(answer.is_built);
    EXPECT_EQ(answer.total, answer.matches.size());
    return keys_of(answer);
  }
  std::vector<std::string> faults(ShardGroup& group) {
    std::vector<std::string> all;
    index::GroupAnswer page;
    do {
      page = ask(group, index::Audit{page.cursor});
      EXPECT_TRUE(page.is_built);
      all.insert(all.end(), page.faults.begin(), page.faults.end());
    } while (!page.cursor.empty());
    return all;
  }
  void copy_ahead() {
    a.did(BeginMigrationLog{ShardId(2), 7, 1});
    b.did(BeginStaging{ShardId(2), kMiddle, "", GroupId(1), 7, 1});
    pull_all(a, b, 2);
  }
  void hand_over() {
    a.configure(2, {cut(Cut::kOwn, 1), cut(Cut::kGive, 2, 2)});
    b.configure(2, {cut(Cut::kOwn, 2, 1)});
    pull_all(a, b, 2, 2);
  }
  api::CommandResult step(const Step& step) { return a.run(api::TxnStep{.bytes = write_fields(step)}); }

  api::IndexDefinition definition{
      .id = 9,
      .name = "i",
      .prefixes = {""},
      .schema = {{"t", "t", api::FieldKind::kTag, ","}, {"n", "n", api::FieldKind::kNumeric}}};
  const std::string long_text = std::string(200, 'x');  // it spreads a hash
  Rng rng{1};
  engine::testing::TemporaryDir dir;
  std::unique_ptr<engine::RocksStore> store =
      engine::RocksStore::open(dir.path() + "/db", engine::testing::kSmallRocks).value();
  ShardGroup a{1, store.get()};
  ShardGroup b{2, store.get()};
};

TEST_F(IndexTest, a_repeated_begin_leaves_a_built_index_alone) {
  build(a);
  EXPECT_FALSE(a.did(BeginIndex{definition}));
  EXPECT_TRUE(found(a, "*").empty());
}

TEST_F(IndexTest, Q01_write_and_delete_around_the_backfill_cursor) {
  std::set<std::string> red;
  const auto write = [&](uint64_t number) {
    const std::string key = "k" + std::to_string(number);
    const uint64_t choice = rng.below(3);
    choice == 0 ? a.ask(api::Delete{.key = key}) : hset(a, key, {"t", choice == 1 ? "red" : "blue"});
    choice == 1 ? void(red.insert(key)) : void(red.erase(key));
  };
  for (uint64_t i = 0; i < 5'000; ++i) write(i);
  a.did(BeginIndex{definition});
  int commands = 0;
  for (; !ask(a, lookup("*")).is_built; ++commands, a.reload()) {
    EXPECT_THAT(ask(a, lookup("*")).matches, IsEmpty());
    for (int i = 0; i < 100; ++i) write(rng.below(5'000));
    ASSERT_TRUE(a.did(BuildIndex{definition.id}));
  }
  EXPECT_GT(commands, 2);
  EXPECT_EQ(found(a, "@t:{red}"), std::vector(red.begin(), red.end()));
  EXPECT_THAT(faults(a), IsEmpty());
}

TEST_F(IndexTest, Q02_spread_hash_moves_and_is_found_once) {
  build(a), build(b);
  for (const uint64_t i : {1U, 2U, 3U}) hset(a, high_key(i), {"t", "red,blue", "text", long_text});
  hset(a, high_key(4), {"t", "red"});
  copy_ahead();
  EXPECT_THAT(found(b, "@t:{red}"), IsEmpty());
  hset(a, high_key(2), {"t", "green"});
  a.run(api::Delete{.key = high_key(3)});
  hand_over();
  EXPECT_THAT(found(a, "@t:{red|blue}"), IsEmpty());
  EXPECT_THAT(found(b, "@t:{red|blue}"), UnorderedElementsAre(high_key(1), high_key(4)));
  EXPECT_THAT(faults(b), IsEmpty());
  a.did(Release{ShardId(2), ConfigNum(2)});
  erase_all(a, 2);
  EXPECT_EQ(a.engine().approximate_count(engine::Family::kIndex, "", ""), 0U);
}

TEST_F(IndexTest, Q03_expired_key_is_neither_found_nor_counted) {
  build(a);
  for (const char* key : {"key", "field", "stays"}) hset(a, key, {"t", "red", "n", "1"});
  a.run(api::SetExpiry{.key = "key", .expiry = {.kind = api::Expiry::Kind::kIn, .millis = 500}});
  call({"hpexpire", "field", "600", "fields", "1", "t"});
  EXPECT_EQ(found(a, "@t:{red}").size(), 3U);
  ask(a, lookup("*"), WallMillis(a.now_ms + 550));
  EXPECT_EQ(a.outcome.overdue.size(), 1U) << "a leader must commit the expiry first";
  a.now_ms += 1'000;
  a.set("other", "moves the clock");
  EXPECT_THAT(found(a, "@t:{red}"), ElementsAre("stays"));
  EXPECT_THAT(found(a, "@n:[1 1]"), ElementsAre("field", "stays"));
  EXPECT_THAT(faults(a), IsEmpty());
}

TEST_F(IndexTest, Q04_rename_or_change_of_type) {
  definition.prefixes = {"in"};
  build(a);
  for (const char* key : {"in1", "in2", "in3", "out4"}) hset(a, key, {"t", "red", "text", long_text});
  a.run(api::Copy{.source = "in1", .destination = "out1", .remove_source = true});
  a.run(api::Copy{.source = "out4", .destination = "in4", .remove_source = true});
  a.set("in2", "a string");
  a.run(api::Copy{.source = "in3", .destination = "in5"});
  EXPECT_THAT(found(a, "*"), ElementsAre("in3", "in4", "in5"));
  EXPECT_THAT(faults(a), IsEmpty());
}

TEST_F(IndexTest, Q05_flush_spares_a_staged_shard) {
  const flux::testing::ExpectProbe reached("a part of an index is erased");
  build(a), build(b);
  hset(a, high_key(1), {"t", "red", "text", long_text});
  hset(a, low_key(1), {"t", "red"});
  copy_ahead();
  EXPECT_FALSE(b.ask(api::DeleteAll{}).status.ok());
  a.run(api::DeleteRange{.start = "", .end = kMiddle});
  EXPECT_THAT(found(a, "@t:{red}"), ElementsAre(high_key(1)));
  hand_over();
  EXPECT_THAT(found(b, "@t:{red}"), ElementsAre(high_key(1)));
  b.run(api::DeleteRange{.start = kMiddle, .end = ""});
  EXPECT_EQ(b.engine().approximate_count(engine::Family::kIndex, "", ""), 0U);
}

TEST_F(IndexTest, Q06_equal_sort_values_over_pages) {
  build(a);
  for (const char* key : {"d", "b", "c"}) hset(a, key, {"n", "1"});
  hset(a, "a", {"t", "no number"});
  hset(a, "e", {"n", "-1"});
  hset(a, "f", {"n", "2"});
  for (const bool is_descending : {false, true}) {
    index::Lookup page{.condition = index::Condition::all(), .sort_by = 1, .is_descending = is_descending, .limit = 2};
    std::string order;
    for (index::GroupAnswer answer; !(answer = ask(a, page)).matches.empty(); page.after = answer.matches.back().rank) {
      EXPECT_EQ(answer.total, 6U);
      for (const std::string& key : keys_of(answer)) order += key;
    }
    EXPECT_EQ(order, is_descending ? "fbcdea" : "ebcdfa");
  }
}

TEST_F(IndexTest, a_key_with_several_values_is_ranked_by_the_one_that_sorts_first) {
  build(a);
  hset(a, "middle", {"t", "m"});
  hset(a, "outer", {"t", "a,z"});
  for (const bool is_descending : {false, true}) {
    const index::Lookup all{
        .condition = index::Condition::all(), .sort_by = 0, .is_descending = is_descending, .limit = 2};
    EXPECT_THAT(keys_of(ask(a, all)), ElementsAre("outer", "middle"));
  }
}

TEST_F(IndexTest, a_costly_row_is_made_twice_in_an_entry_and_counts_as_work) {
  build(a);
  const std::string large(200_KiB, 'x');
  hset(a, "k", {"t", large});
  const api::Command increment = api::HashIncrement{.key = "k", .name = "n", .delta = "1"};
  a.apply_all(std::vector(100, api::WriteRequest{.commands = {&increment, 1}}));
  EXPECT_THAT(a.machine().work_bytes(), ::testing::AllOf(::testing::Gt(large.size()), ::testing::Lt(3 * large.size())));
  EXPECT_THAT(found(a, "@n:[100 100]"), ElementsAre("k"));
  EXPECT_THAT(faults(a), IsEmpty());
}

TEST_F(IndexTest, one_command_builds_few_costly_rows) {
  for (int i = 0; i < 12; ++i) hset(a, std::to_string(i), {"t", std::string(200_KiB, 'x')});
  a.did(BeginIndex{definition});
  a.did(BuildIndex{definition.id});
  EXPECT_FALSE(ask(a, lookup("*")).is_built);
}

TEST_F(IndexTest, many_paths_in_a_large_document_take_several_steps) {
  definition.source = api::IndexSource::kJson;
  build(a);
  a.set("k", R"({"n": 1, "text": ")" + std::string(100_KiB, 'x') + R"("})");
  index::Lookup all = lookup("*");
  all.wants_documents = true;
  all.parts.assign(20, {"n", "$.n"});
  const std::string question = write_fields(index::GroupQuestion{definition.id, all});
  const std::unique_ptr<IndexRead> read = a.machine().begin_read({GroupId(1), question}, {}, {}).value();
  int steps = 1;
  while (!read->step().value()) ++steps;
  EXPECT_GE(steps, 20);
  EXPECT_EQ(read->answer().matches.at(0).parts, std::vector(20, index::Part{"n", "1"}));
}

TEST_F(IndexTest, Q09_rows_that_a_move_lacks_are_built_before_a_search) {
  const flux::testing::ExpectProbe reached("a key arrives without its row");
  build(b);
  hset(a, high_key(1), {"t", "red", "text", long_text});
  copy_ahead();
  hand_over();
  EXPECT_FALSE(ask(b, lookup("*")).is_built);
  build(b);
  EXPECT_THAT(found(b, "@t:{red}"), ElementsAre(high_key(1)));
}

TEST_F(IndexTest, Q09_an_index_that_begins_during_a_copy_builds_the_shard_afterwards) {
  hset(a, high_key(1), {"t", "red"});
  copy_ahead();
  build(b);
  hand_over();
  EXPECT_FALSE(ask(b, lookup("*")).is_built);
  build(b);
  EXPECT_THAT(found(b, "@t:{red}"), ElementsAre(high_key(1)));
}

TEST_F(IndexTest, a_bad_value_leaves_its_key_out_and_is_counted) {
  build(a);
  std::string many;
  for (size_t i = 0; i <= index::kTermsPerKeyMax; ++i) many += std::to_string(i) + ",";
  EXPECT_TRUE(hset(a, "word", {"t", "red", "n", "one"}).status.ok());
  hset(a, "many", {"t", many});
  hset(a, "good", {"t", " Red , red,,"});
  EXPECT_THAT(found(a, "@t:{red|1}"), ElementsAre("good"));
  EXPECT_THAT(found(a, "-@t:{x}"), ElementsAre("good"));
  EXPECT_EQ(ask(a, lookup("*")).bad, 2U);
  hset(a, "word", {"n", "1"});
  EXPECT_THAT(found(a, "@n:[1 1]"), ElementsAre("word"));
}

TEST_F(IndexTest, json_has_tags_numbers_and_lists_of_them) {
  definition.source = api::IndexSource::kJson;
  definition.schema = {{"t", "$.t"}, {"n", "$.in[*].n", api::FieldKind::kNumeric}};
  build(a);
  a.set("one", R"( {"t": ["a,b", true, null], "in": [{"n": 1}, {"n": 2.5}]})");
  a.set("text for a number", R"({"in": [{"n": "1"}]})");
  a.set("cut", R"({"t": )");
  a.set("no document", "text");
  call({"json.set", "two", "$", R"({"t": "true"})"});
  EXPECT_THAT(found(a, "@t:{true}"), ElementsAre("one", "two"));
  EXPECT_THAT(found(a, "@t:{a\\,b} @n:[0 9]"), ElementsAre("one"));
  EXPECT_EQ(ask(a, lookup("*")).bad, 2U);
  index::Lookup parts = lookup("@n:[1]");
  parts.wants_documents = true;
  parts.parts = {{"first", "$.t[0]"}, {"none", "$.x"}};
  EXPECT_THAT(ask(a, parts).matches.at(0).parts, ElementsAre(index::Part{"first", "a,b"}));
}

TEST_F(IndexTest, missing_fields_and_empty_tags_need_version_3_and_are_found) {
  definition.schema[0].indexes_empty = definition.schema[0].indexes_missing = true;
  definition.schema[1].indexes_missing = true;
  EXPECT_EQ(version_needed(BeginIndex{definition}), kVersion3);
  for (ShardGroup* const group : {&a, &b}) group->did(SetVersion{kVersion3});
  hset(a, "empty", {"t", " ", "n", "1"});
  build(a);
  hset(a, "gap", {"t", "a,"});
  hset(a, "none", {"other", "a"});
  hset(a, "bad", {"n", "x"});
  hset(a, "passing", {"t", "a", "n", "2"});
  call({"hpexpire", "passing", "1000", "fields", "1", "t"});
  EXPECT_THAT(found(a, R"(@t:{""})"), ElementsAre("empty", "gap"));
  EXPECT_THAT(found(a, "@t:{''} -@t:{a}"), ElementsAre("empty"));
  EXPECT_THAT(found(a, "ismissing(@t)"), ElementsAre("none"));
  EXPECT_THAT(found(a, "ismissing(@n) -ismissing(@t)"), ElementsAre("gap"));
  a.now_ms += 2'000;
  hset(a, "none", {"t", "b"});
  EXPECT_THAT(found(a, "ismissing(@t)"), ElementsAre("passing"));
  EXPECT_THAT(faults(a), IsEmpty());
}

TEST_F(IndexTest, a_search_does_not_see_the_writes_between_its_steps) {
  build(a);
  for (int i = 0; i < 1'000; ++i) hset(a, std::to_string(i), {"n", std::to_string(i)});
  const std::string question = write_fields(index::GroupQuestion{definition.id, lookup("@n:[0 +inf]")});
  const std::unique_ptr<IndexRead> read = a.machine().begin_read({GroupId(1), question}, {}, {}).value();
  ASSERT_FALSE(read->step().value());
  hset(a, "999", {"n", "0"});
  while (!read->step().value()) {
  }
  EXPECT_EQ(read->answer().total, 1'000U);
}

TEST_F(IndexTest, a_long_list_of_tags_takes_several_steps_even_without_a_match) {
  build(a);
  std::string tags = "none";
  for (int i = 0; i < 200; ++i)
    hset(a, std::to_string(i), {"t", std::to_string(i) + "a"}), tags += "|" + std::to_string(i);
  const std::string question = write_fields(index::GroupQuestion{definition.id, lookup("@t:{" + tags + "}")});
  EXPECT_FALSE(a.machine().begin_read({GroupId(1), question}, {}, {}).value()->step().value());
  EXPECT_THAT(found(a, "@t:{" + tags + "|7a|99a}"), ElementsAre("7", "99"));
}

TEST_F(IndexTest, an_audit_finds_what_is_missing_or_left_over) {
  ShardGroup alone{3};
  alone.did(SetVersion{kVersion2});
  alone.configure(1, {cut(Cut::kOwn, 1), cut(Cut::kOwn, 2)});
  build(alone);
  for (const char* key : {"a", "b", "c"}) hset(alone, key, {"n", "1"});
  engine::Batch damage;
  damage.erase(engine::Family::kIndex, rows_prefix(9) + api::encoded_key({}, "a"));
  damage.erase(engine::Family::kIndex, entries_prefix(9) + index::number_term(1, 1) + api::encoded_key({}, "b"));
  damage.erase(engine::Family::kData, api::encoded_key({}, "c"));
  ASSERT_TRUE(alone.engine().write(std::move(damage)).ok());
  EXPECT_THAT(faults(alone), UnorderedElementsAre("a: the key has no row", "a: an entry has no value",
                                                  "b: a value has no entry", "c: the row has no key"));
}

TEST_F(IndexTest, an_ended_index_leaves_nothing) {
  hset(a, "k", {"t", "red"});
  build(a);
  EXPECT_TRUE(a.did(EndIndex{9}));
  EXPECT_FALSE(a.did(EndIndex{9}) || a.did(BuildIndex{9}));
  hset(a, "k", {"t", "blue"});
  EXPECT_EQ(a.engine().approximate_count(engine::Family::kIndex, "", ""), 0U);
}

TEST_F(IndexTest, a_unique_field_takes_values_only_from_transactions) {
  hset(a, "k", {"t", "red"});
  definition.schema[0].is_unique = true;
  build(a);
  EXPECT_EQ(hset(a, "other", {"t", "red"}).status.code(), ErrorCode::kWrongShard);
  const std::string claim =
      std::string(index::kClaimPrefix) + index::id_bytes(9) + index::tag_term(definition, 0, "red");
  const std::string answer =
      step(Lock{.id = {.number = 1}, .keys = {{claim}}, .searched = {api::keyspace_range({})}}).value;
  EXPECT_THAT(read_fields<Fetched>(answer, "")->holders.at(claim), ElementsAre(api::encoded_key({}, "k")));
  EXPECT_FALSE(step(Lock{.id = {.number = 2}, .keys = {{claim}}}).applied);
  const ApplyConfig give{ConfigNum(2), {cut(Cut::kOwn, 1), cut(Cut::kGive, 2, 2)}};
  EXPECT_EQ(a.shard(give).code, ErrorCode::kPrecondition) << "a holder could slip past the claim";
  step(Finish{.id = {.number = 1}});
  EXPECT_TRUE(a.ask(api::Delete{.key = "k"}).status.ok());
  EXPECT_TRUE(a.did(give));
  EXPECT_FALSE(step(Lock{.id = {.number = 3}, .keys = {{claim}}, .searched = {api::keyspace_range({})}}).applied);
}

}  // namespace
}  // namespace flux::kv::testing
