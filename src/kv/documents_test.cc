// Goal: a document in parts answers, changes, feeds and is indexed as a whole text is, and a command costs what it
// touches.
#include <fmt/core.h>
#include <gtest/gtest.h>

#include "api/read_codec.h"
#include "base/testing/expect_probe.h"
#include "engine/testing/engine_fixture.h"
#include "kv/testing/shard_group.h"
#include "types/json.h"
#include "types/pages.h"
#include "types/testing/words.h"

namespace flux::kv::testing {
namespace {

using types::testing::Line;
namespace json = types::json;

std::string repeated(size_t bytes, absl::FunctionRef<std::string(size_t)> child) {
  std::string text = child(0);
  for (size_t count = 1; text.size() < bytes; ++count) text += ',' + child(count);
  return text;
}

// Draws documents whose arrays and objects span parts, and commands whose paths mostly exist.
class Draws {
 public:
  explicit Draws(uint64_t seed) : rng_(seed) {}

  std::string value(size_t bytes, size_t levels = 4) {
    if (levels == 0 || bytes < 12 || rng_.chance(0.08)) return scalar(bytes);
    const bool is_object = rng_.chance(0.5), has_large_children = rng_.chance(0.4);
    std::string text;
    for (size_t count = 0; text.size() < bytes; ++count) {
      if (count > 0) text += ',';
      if (is_object) text += name(rng_.chance(0.0005) ? 0 : count) + ':';
      const bool is_large = rng_.chance(has_large_children ? 0.5 : 0.002);
      text += value(is_large ? rng_.below(bytes / 2) : rng_.below(rng_.chance(0.1) ? 200 : 12), levels - 1);
    }
    return is_object ? '{' + text + '}' : '[' + text + ']';
  }

  Line command(std::string_view document) {
    const std::string at = path(document), place = number(), small = value(rng_.below(40));
    const std::string any = value(rng_.chance(0.6) ? 20 : rng_.below(rng_.chance(0.7) ? 3'000 : 20'000));
    const std::string member = fmt::format("{}.m{}", at, rng_.below(3'000));
    const std::string patch = fmt::format(R"({{"m{}":null,"m{}":{},"m1":{{"m{}":null}}}})", rng_.below(9),
                                          rng_.below(900), any, rng_.below(9));
    const Line lines[] = {
        {"json.get", "d", at},
        {"json.get", "d", at, member},
        {"json.mget", "d", "d", at},
        {"json.type", "d", at},
        {"json.arrlen", "d", at},
        {"json.objlen", "d", at},
        {"json.objkeys", "d", at},
        {"json.resp", "d", at},
        {"json.debug", "memory", "d", at},
        {"json.arrindex", "d", at, small},
        {"json.set", "d", at, any},
        {"json.set", "d", member, any},
        {"json.set", "d", member, small, "nx"},
        {"json.mset", "d", member, any, "d", at + "[0]", small, "d", member, small},
        {"json.mset", "d", member, any, "d", member, small},
        {"json.merge", "d", at, patch},
        {"json.merge", "d", at, any},
        {"json.del", "d", at},
        {"json.del", "d", at + '[' + place + ':' + number() + ']'},
        {"json.del", "d", member},
        {"json.clear", "d", at + '[' + place + ']'},
        {"json.toggle", "d", at},
        {"json.numincrby", "d", at, place},
        {"json.numincrby", "d", at + ".*", "0"},
        {"json.strappend", "d", at, scalar(any.size())},
        {"json.arrappend", "d", at, any, small},
        {"json.arrappend", "d", at, small},
        {"json.arrinsert", "d", at, place, any},
        {"json.arrpop", "d", at, place},
        {"json.arrpop", "d", at},
        {"json.arrtrim", "d", at, number(), rng_.chance(0.7) ? "-1" : place},
    };
    return lines[rng_.below(std::size(lines))];
  }

 private:
  std::string scalar(size_t bytes) {
    if (bytes > 12 || rng_.chance(0.3)) return '"' + std::string(bytes, 'x') + (rng_.chance(0.2) ? R"(\"],\\")" : "\"");
    return rng_.chance(0.1) ? "true" : std::to_string(rng_.below(1'000));
  }
  std::string name(size_t number) { return fmt::format(R"("{}{}")", rng_.chance(0.05) ? R"(\u006d)" : "m", number); }
  std::string number() {
    return std::to_string(static_cast<int64_t>(rng_.below(rng_.chance(0.6) ? 6 : 2'000)) * (rng_.chance(0.3) ? -1 : 1));
  }

  // It prefers large children, whose parts there are to get wrong.
  std::string path(std::string_view value) {
    std::string path = "$";
    for (std::vector<std::string_view> children; rng_.chance(0.7) && !(children = json::children_of(value)).empty();) {
      size_t place = rng_.below(children.size());
      if (rng_.chance(0.5))
        place = static_cast<size_t>(std::ranges::max_element(children, {}, &std::string_view::size) - children.begin());
      if (rng_.chance(0.05))
        return path + std::array{".*", "..m1", "[?(@>500)]", "[1,0,-1,1]", "[2::7]", "..*"}[rng_.below(6)];
      if (value.front() == '[') {
        path += fmt::format("[{}]", static_cast<int64_t>(place) - (rng_.chance(0.3) ? std::ssize(children) : 0));
      } else {
        const std::string_view before = value.substr(0, static_cast<size_t>(children[place].data() - value.data()) - 1);
        path += '.' + json::text_of(before.substr(before.rfind('"', before.size() - 2)));
      }
      value = children[place];
    }
    return path;
  }

  Rng rng_;
};

// `whole` stays at cluster version 3, which has no parts for documents.
class DocumentTest : public ::testing::Test {
 protected:
  DocumentTest() {
    for (ShardGroup* const each : {&group, &whole}) {
      each->configure(1, {cut(Cut::kOwn, 1), cut(Cut::kOwn, 2)});
      each->did(SetVersion{kVersion2});
      each->did(SetVersion{kVersion3});
    }
    EXPECT_TRUE(group.did(SetVersion{kVersion4}));
  }
  void TearDown() override { group.expect_replicas_agree(); }

  static api::CommandResult run(ShardGroup& at, const Line& line) {
    return at.run(types::testing::parse_line(line).operation());
  }
  void begin_index(std::vector<api::IndexField> schema) {
    api::IndexDefinition index;
    index.id = ++last_index;
    index.name = std::to_string(index.id);
    index.prefixes = {""};
    index.source = api::IndexSource::kJson;
    index.schema = std::move(schema);
    for (ShardGroup* const each : {&group, &whole}) {
      index.takes_large_documents = each == &group;
      EXPECT_TRUE(each->did(BeginIndex{index}));
      while (each->did(BuildIndex{index.id})) {
      }
    }
  }
  void begin_feed() {
    EXPECT_TRUE(group.did(BeginFeed{.keyspace = api::kDefaultKeyspaceId, .limits = {.old_values = true}}));
  }

  // The old and the new value that the feed has for the newest request.
  std::pair<std::string, std::string> fed_values() {
    const Version after(group.machine().last_version().value() - 1);
    group.machine().read({.what = api::FeedRequest{.group = GroupId(1), .after = after}}, WallMillis(0), rng,
                         group.outcome);
    EXPECT_TRUE(group.outcome.status.ok()) << group.outcome.status.to_string();
    const auto page = read_fields<api::FeedPage>(group.outcome.items.at(0).value, "page").value();
    std::vector<api::Change> changes = api::read_changes(page.changes).value();
    std::erase_if(changes, [&](const api::Change& change) { return change.version <= after; });
    if (changes.empty()) return {};
    return {std::string(changes.front().old_value.value_or("(none)")),
            std::string(changes.back().kind == api::ChangeKind::kSet ? changes.back().value : "(none)")};
  }
  std::optional<Record> record_of(std::string_view key) {
    return group.machine().state().draft.find(api::encoded_key({}, key)).value();
  }
  uint64_t stored_parts() { return group.engine().count_range(engine::Family::kParts, {}, {}).value(); }
  // Only a document in parts has counts, so those are compared with a new row.
  static std::map<std::string, std::string> rows_of(ShardGroup& at) {
    std::map<std::string, std::string> records;
    GroupState& state = at.machine().state();
    for (const auto it = at.engine().iterate(engine::Family::kIndex, {}, {}); it->valid(); it->next())
      records.emplace(it->key(), it->value());
    const std::string key = api::encoded_key({}, "d");
    for (const auto& [id, each] : state.indexes.all()) {
      const auto found = records.find(rows_prefix(id) + key);
      if (found == records.end()) continue;
      index::Row row = index::read_row(found->second).value();
      const Record record = state.draft.find(key).value().value();
      EXPECT_TRUE(index::row_of(each.definition, state.draft, key, record).value() == row) << "index " << id;
      row.counts.clear();
      found->second = write_fields(row);
    }
    return records;
  }

  engine::testing::Engines rocks{engine::testing::Kind::kRocks};
  ShardGroup group{1, &rocks.store()};
  ShardGroup whole{1};
  Rng rng{1};
  api::IndexId last_index = 0;
};

TEST_F(DocumentTest, parts_answer_change_feed_and_index_as_the_whole_text_does) {
  const flux::testing::ExpectProbe cuts("a leaf of a document is cut"),
      shrinks("a branch of a document shrinks into a leaf");
  const auto field = [](const char* path, api::FieldKind kind) {
    api::IndexField made{path, path, kind};
    made.indexes_missing = true;
    return made;
  };
  // A value of another kind spoils the whole row, so most indexes have one field.
  for (const char* const path : {"$.m1[-2]", "$[3].*.m2", "$.*.m1", "$.*.*.m7", "$.m1.*.m0", "$.*.*.*.*", "$.m2"})
    begin_index({field(path, api::FieldKind::kNumeric)});
  begin_index({field("$.*.*.*.m3", api::FieldKind::kNumeric), field("$.m5", api::FieldKind::kTag)});
  begin_feed();
  size_t changes_in_parts = 0;
  for (uint64_t seed = 1; seed <= 40; ++seed) {
    Draws draws(seed);
    std::string before = group.get("d");
    for (int step = 0; step < 100; ++step) {
      const bool begins = step == 0 || before.size() < 2'000 || before.size() > 500'000;
      const Line line = begins ? Line{"json.set", "d", "$", draws.value(30'000)} : draws.command(before);
      SCOPED_TRACE(fmt::format("seed {}, step {}: {} {} {}", seed, step, line[0], line[1], line[2]));
      const api::CommandResult result = run(group, line);
      api::CommandResult expected = run(whole, line);
      // Version 3 says OK also if a path has no parent.
      if (Decoder answer(result.value); line[0] == "json.mset" && expected.code == ErrorCode::kOk &&
                                        types::read_token(answer).kind == types::AnswerKind::kNull)
        expected.value = result.value;
      ASSERT_TRUE(result == expected) << result.value.substr(0, 200);
      const std::string after = group.get("d");
      ASSERT_TRUE(after == whole.get("d"));
      ASSERT_TRUE(rows_of(group) == rows_of(whole));
      const std::optional<Record> record = record_of("d");
      ASSERT_EQ(stored_parts(), record && record->is_spread ? types::Pages::summary_of(*record).parts : 0);
      if (result.applied) {
        ASSERT_TRUE(fed_values() == std::pair(before, after));
        if (record && record->is_spread && !begins) ++changes_in_parts;
      }
      before = after;
    }
  }
  EXPECT_GT(changes_in_parts, 700U);
}

// The rows of random documents are mostly bad. These are not.
TEST_F(DocumentTest, an_index_of_all_elements_follows_each_change) {
  const flux::testing::ExpectProbe follows("an index follows the change of a large document");
  api::IndexField optional{"o", "$.list[*].rare", api::FieldKind::kNumeric};
  optional.indexes_missing = true;
  begin_index({{"k", "$.list[*].kind"}, {"n", "$.n", api::FieldKind::kNumeric}, optional, {"t", "$.tags"}});
  begin_index({{"m", "$.map.*", api::FieldKind::kNumeric}, {"last", "$.list[-1].kind"}});
  const auto tag = [&] { return fmt::format(R"("k{}")", rng.below(rng.chance(0.9) ? 5 : 500)); };
  const auto element = [&](size_t = 0) {
    return fmt::format(R"({{"kind":{},"pad":"{}"}})", tag(), std::string(rng.chance(0.01) ? 5'000 : 60, 'x'));
  };
  const auto member = [&](size_t i) { return fmt::format(R"("{:m>30}":{})", i, rng.below(30)); };
  for (int step = 0; step < 3'000; ++step) {
    const std::string place = std::to_string(rng.chance(0.3) ? -1 : static_cast<int>(rng.below(60)));
    const std::string at = "$.list[" + place + ']', number = std::to_string(rng.below(200)),
                      name = fmt::format("$.map.{:m>30}", rng.below(300));
    const Line lines[] = {{"json.arrappend", "d", "list", element()},
                          {"json.arrinsert", "d", "list", place, element()},
                          {"json.arrpop", "d", "list", place},
                          {"json.set", "d", at + ".kind", rng.chance(0.99) ? tag() : "1"},
                          {"json.strappend", "d", at + ".kind", "\"s\""},
                          {"json.set", "d", at + ".rare", rng.chance(0.5) ? number : "null"},
                          {"json.del", "d", "$.list[*].rare"},
                          {"json.numincrby", "d", "n", number},
                          {"json.arrappend", "d", "tags", tag()},
                          {"json.arrpop", "d", "tags", place},
                          {"json.set", "d", name, number},
                          {"json.del", "d", name},
                          {"json.numincrby", "d", name, "0"},
                          {"json.set", "d", "$.new" + number, "1"}};
    const Line line =
        step % 200 != 0
            ? lines[rng.below(std::size(lines))]
            : Line{"json.set", "d", "$",
                   fmt::format(R"({{"n":1,"list":[{}],"tags":[{}],"map":{{{}}}}})", repeated(12'000, element),
                               repeated(5'000, [&](size_t) { return tag(); }), repeated(9'000, member))};
    ASSERT_TRUE(run(group, line) == run(whole, line));
    ASSERT_TRUE(rows_of(group) == rows_of(whole)) << step << ": " << line[0] << ' ' << line[2];
  }
}

// The two lists lie next to each other, so the bytes that change may be only the brackets between them.
TEST_F(DocumentTest, an_index_follows_elements_that_get_another_parent) {
  for (const char* const path : {"$.a[*].id", "$.b[*].id", "$.in.a[*].id", "$.in.*[*].id", "$.in.b[*].id"})
    begin_index({{"id", path, api::FieldKind::kNumeric}});
  const auto list = [](uint64_t first, uint64_t end) {
    std::string text;
    for (uint64_t id = first; id < end; ++id)
      text += fmt::format(R"({}{{"id":{},"pad":"{:200}"}})", id == first ? "" : ",", id, "");
    return '[' + text + ']';
  };
  const auto lists = [&] {
    const uint64_t cut = rng.chance(0.5) ? 300 : 100 + rng.below(9);
    return fmt::format(R"({{"a":{},"b":{}}})", list(0, cut), cut == 300 ? "null" : list(cut, 300));
  };
  for (int step = 0; step < 200; ++step) {
    const Line lines[] = {
        {"json.merge", "d", "$", lists()}, {"json.merge", "d", "$.in", lists()}, {"json.set", "d", "$.in", lists()}};
    const Line line = step == 0 ? Line{"json.set", "d", "$", R"({"in":{}})"} : lines[rng.below(std::size(lines))];
    ASSERT_TRUE(run(group, line) == run(whole, line));
    ASSERT_TRUE(rows_of(group) == rows_of(whole)) << step << ": " << line[0] << ' ' << line[2];
  }
}

// The meter counts each part that is read or written, by its size.
TEST_F(DocumentTest, a_command_on_one_member_has_about_the_same_work_in_any_document) {
  begin_index({{"n", "$.n", api::FieldKind::kNumeric}, {"id", "$.list[2].id", api::FieldKind::kNumeric}});
  begin_feed();
  const auto work_of = [&](size_t bytes, std::string_view call) {
    const std::string members = repeated(bytes / 3, [](size_t i) { return fmt::format(R"("m{}":{})", i, i); });
    const std::string list = repeated(bytes / 3, [](size_t i) { return fmt::format(R"({{"id":{},"on":true}})", i); });
    run(group, {"json.set", "d", "$",
                fmt::format(R"({{{},"text":"{}","n":1,"list":[{}]}})", members, std::string(bytes / 3, 'x'), list)});
    const uint64_t before = group.machine().meter().steps();
    EXPECT_EQ(run(group, types::testing::split_words(call)).code, ErrorCode::kOk) << call;
    return group.machine().meter().steps() - before;
  };
  for (const char* const call :
       {"json.get d $.m7", "json.get d n $.list[-1]", "json.mget d $.list[5:7]", "json.type d $.list", "json.objlen d",
        "json.arrlen d list", "json.numincrby d m9 100000", "json.toggle d $.list[3].on", "json.set d $.new 1",
        "json.set d $.list[4].id []", "json.del d $.m3", "json.del d $.list[6]", R"(json.merge d $ {"m2":null,"a":1})",
        "json.mset d $.m1 2 d $.n 3", "json.arrappend d list 1", "json.arrinsert d list 7 1", "json.arrpop d list",
        "json.arrtrim d list 1 -2"}) {
    EXPECT_LT(work_of(1'000'000, call), 20 * work_of(1'000, call)) << call;
  }
}

TEST_F(DocumentTest, a_large_child_that_goes_takes_its_parts_along) {
  const std::string members = repeated(200'000, [](size_t i) { return fmt::format(R"("m{}":{})", i, i); });
  const std::string text = fmt::format(R"({{"stays":"{}","goes":{{{}}}}})", std::string(9'000, 'x'), members);
  for (const char* const call : {"json.del d $.goes", "json.set d $.goes 1", "json.clear d $.goes"}) {
    run(group, {"json.set", "d", "$", text});
    ASSERT_GT(stored_parts(), 50U);
    EXPECT_TRUE(run(group, types::testing::split_words(call)).applied) << call;
    EXPECT_LT(stored_parts(), 10U) << call;
  }
}

TEST_F(DocumentTest, commands_on_strings_read_a_document_and_make_it_a_plain_string) {
  const std::string text =
      '[' + repeated(50'000, [](size_t i) { return fmt::format("[{}]", std::string(i, '1') + '0'); }) + ']';
  const auto range = [&](int64_t first, int64_t last) {
    const std::string arguments = write_fields(api::StringRange{first, last});
    api::Item item;
    WallMillis clock;
    const api::CommandResult result = group.run(api::Look{"d", {api::Aspect::kStringRange, arguments}});
    EXPECT_TRUE(api::read_look_result(result, item, clock).ok());
    return std::string(item.value);
  };
  begin_feed();
  run(group, {"json.set", "d", "$", text});
  for (int round = 0; round < 200; ++round) {
    const size_t first = rng.below(text.size()), count = rng.between(1, 9'000);
    ASSERT_TRUE(range(static_cast<int64_t>(first), static_cast<int64_t>(first + count - 1)) ==
                text.substr(first, count));
  }
  group.run(api::Copy{.source = "d", .destination = "copy"});
  group.run(api::Append{.key = "d", .value = " "});
  EXPECT_TRUE(fed_values() == std::pair(text, text + ' '));
  EXPECT_FALSE(record_of("d")->is_document);
  EXPECT_TRUE(record_of("copy")->is_document && group.get("copy") == text);
  run(group, {"json.del", "d"});
  run(group, {"json.del", "copy"});
  EXPECT_EQ(stored_parts(), 0U);
}

TEST_F(DocumentTest, spaces_and_repeated_names_stay_as_they_were) {
  const std::string members = repeated(20'000, [](size_t i) { return fmt::format(R"("m{}":{})", i, i); });
  const std::string text =
      fmt::format(R"({{"n":1,"twice":{{{0},"\u006d0":5}},"spaced":{{{0} }},"plain":{{{0}}}}})", members);
  for (ShardGroup* const each : {&group, &whole}) each->set("d", text);
  for (const char* const call :
       {"json.numincrby d n 1", "json.get d twice.m0", "json.get d $.*.m0", "json.objlen d twice",
        "json.numincrby d twice.m0 1", "json.del d spaced.m1", "json.get d $..m0"}) {
    const Line line = types::testing::split_words(call);
    EXPECT_TRUE(run(group, line) == run(whole, line)) << call;
    EXPECT_TRUE(group.get("d") == whole.get("d")) << call;
    EXPECT_TRUE(record_of("d")->is_spread);
  }
}

TEST_F(DocumentTest, a_change_beyond_a_limit_leaves_the_parts_and_a_large_one_keeps_the_old_value_for_the_feed) {
  const std::string text = '[' + repeated(50'000, [](size_t i) { return std::to_string(i); }) + ']';
  const auto string_of = [](size_t bytes) { return '"' + std::string(bytes, 'x') + '"'; };
  begin_feed();
  run(group, {"json.set", "d", "$", text});
  EXPECT_EQ(run(group, {"json.set", "d", "$[*]", string_of(1_MiB)}).code, ErrorCode::kTooLarge);
  EXPECT_EQ(run(group, {"json.arrappend", "d", "$", string_of(16_MiB - 100)}).code, ErrorCode::kTooLarge);
  EXPECT_TRUE(group.get("d") == text);
  run(group, {"json.set", "d", "$[0]", string_of(2_MiB)});
  EXPECT_TRUE(fed_values() == std::pair(text, '[' + string_of(2_MiB) + text.substr(2)));
}

TEST_F(DocumentTest, forged_bytes_in_place_of_a_document_are_a_plain_string) {
  for (const std::string& text : {std::string(1_MiB, '['), std::string(R"({"a":"\q"})")}) {
    const Line line = {"json.set", "d", "$", "1"};
    types::Parsed parsed = types::testing::parse_line(line);
    parsed.arguments = write_fields(text) + '\0';
    group.run(api::Delete{.key = "d"});
    EXPECT_TRUE(group.run(parsed.operation()).applied);
    EXPECT_EQ(run(group, {"json.get", "d", "$..a"}).code, ErrorCode::kWrongType);
  }
}

TEST_F(DocumentTest, a_load_in_pieces_makes_a_document_of_json_only) {
  const std::string text = '[' + repeated(60'000, [](size_t i) { return std::to_string(i); }) + ']';
  for (const bool is_json : {true, false}) {
    const std::string_view rest = std::string_view(text).substr(30'000, is_json ? text.size() : 20'000);
    api::Load load{.key = "d", .mode = api::Load::Mode::kReplace, .is_last = false, .attempt = 7};
    load.contents = std::string_view(text).substr(0, 30'000);
    group.run(load);
    load.contents = rest;
    load.piece = 1;
    load.is_last = load.is_document = true;
    EXPECT_TRUE(group.run(load).applied);
    EXPECT_EQ(record_of("d")->is_document, is_json);
    EXPECT_TRUE(group.get("d") == text.substr(0, 30'000 + rest.size()));
    group.run(api::Delete{.key = "d"});
    EXPECT_EQ(stored_parts(), 0U);
  }
}

}  // namespace
}  // namespace flux::kv::testing
