// Goal: collections behave like their models on both engines, at any size, and leave no part behind.
#include <gtest/gtest.h>

#include <deque>
#include <set>

#include "engine/testing/engine_fixture.h"
#include "kv/testing/shard_group.h"
#include "types/testing/words.h"

namespace flux::kv::testing {
namespace {

using std::to_string;
using types::testing::leaves_of;
using types::testing::Line;
using types::testing::parse_line;
using types::testing::split_words;

class TypesTest : public ::testing::Test {
 protected:
  TypesTest() { EXPECT_TRUE(group.configure(1, {cut(Cut::kOwn, 1), cut(Cut::kOwn, 2)})); }
  void TearDown() override {
    group.expect_replicas_agree();
    EXPECT_EQ(parts() > 0, group.count() > 0 && keeps_parts);
  }

  Line call(const Line& line) {
    const api::CommandResult result = group.run(parse_line(line, rng.next()).operation());
    EXPECT_EQ(result.code, ErrorCode::kOk) << line.front() << ": " << result.value;
    return leaves_of(result.value);
  }
  uint64_t number(const Line& line) { return std::stoull(call(line).at(0)); }
  uint64_t parts() { return *group.engine().count_range(engine::Family::kParts, {}, {}); }
  // Long ones share a beginning that no page can tell apart.
  std::string element(uint64_t of) { return std::string(of % 11 == 0 ? 400 : of % 60, 'e') + to_string(of); }
  // Replaces a key by its own dump, and by a copy in another slot.
  void dump_and_copy(const std::string& key) {
    Rng unused(1);
    const std::string_view keys[] = {key};
    group.machine().read({.what = api::GetRequest{.keys = keys, .query = {api::Aspect::kContents}}}, {}, unused,
                         group.outcome);
    const std::string contents(group.outcome.items.at(0).value);
    const api::Restore restore{.key = key, .type = group.outcome.items[0].type, .contents = contents, .replace = true};
    if (rng.chance(0.5)) {
      EXPECT_TRUE(group.run(restore).applied);
    }
    EXPECT_TRUE(group.run(api::Copy{.source = key, .destination = "other", .remove_source = true}).applied);
    EXPECT_TRUE(group.run(api::Copy{.source = "other", .destination = key, .remove_source = true}).applied);
  }

  engine::testing::Engines rocks{engine::testing::Kind::kRocks};
  ShardGroup group{1, &rocks.store()};
  Rng rng{7};
  bool keeps_parts = false;
};

TEST_F(TypesTest, a_list_is_a_deque_while_it_grows_and_shrinks) {
  std::deque<std::string> model;
  for (int step = 0; step < 1'500; ++step) {
    const bool grows = step < 700;
    const size_t at = rng.below(model.size() + 1);
    const std::string one = element(rng.below(100'000));
    if (const uint64_t choice = rng.below(10); model.size() < 50 || (grows && choice < 4)) {
      const bool is_left = rng.chance(0.5);
      Line line = {is_left ? "lpush" : "rpush", "l"};
      for (int i = 0; i < 20; ++i)
        model.insert(is_left ? model.begin() : model.end(), line.emplace_back(element(rng.below(100'000))));
      ASSERT_EQ(number(line), model.size());
    } else if (choice < 6 && at < model.size()) {
      const std::string pivot = model[at];
      model.insert(std::ranges::find(model, pivot), one);
      ASSERT_EQ(number({"linsert", "l", "before", pivot, one}), model.size());
    } else if (choice < 8 && at < model.size()) {
      const std::string victim = model[at];
      ASSERT_EQ(number({"lrem", "l", "0", victim}), std::erase(model, victim));
    } else if (choice == 8) {
      ASSERT_EQ(call({"lpop", "l", "2"}), Line(model.begin(), model.begin() + 2));
      model.erase(model.begin(), model.begin() + 2);
      ASSERT_EQ(call({"rpop", "l"}), Line{model.back()});
      model.pop_back();
      call({"lset", "l", to_string(at % model.size()), model[at % model.size()] = one});
    } else if (!grows) {
      call({"ltrim", "l", "20", "-21"});
      model = {model.begin() + 20, model.end() - 20};
    }
    if (step % 300 == 299) dump_and_copy("l");
    if (step % 100 == 99) {
      ASSERT_EQ(call({"lrange", "l", "0", "-1"}), Line(model.begin(), model.end()));
    }
  }
  EXPECT_EQ(call({"lpop", "l", "100000"}).size(), model.size());
}

TEST_F(TypesTest, a_sorted_set_has_the_order_and_the_ranks_of_its_model) {
  std::map<std::string, int> scores;
  std::set<std::pair<int, std::string>> order;
  for (int step = 0; step < 900; ++step) {
    const bool adds = rng.chance(step < 400 ? 0.9 : 0.1);
    Line line = {adds ? "zadd" : "zrem", "z"};
    for (int i = 0; i < 20; ++i) {
      const std::string member = element(rng.below(4'000));
      const int score = static_cast<int>(rng.below(4)) - 2;
      if (const auto old = scores.extract(member)) order.erase({old.mapped(), member});
      if (adds) order.emplace(scores[member] = score, member), line.push_back(to_string(score));
      line.push_back(member);
    }
    call(line);
    if (order.size() < 100) continue;
    const uint64_t rank = rng.below(order.size() - 60);
    auto chosen = std::next(order.begin(), static_cast<ptrdiff_t>(rank));
    ASSERT_EQ(call({"zrank", "z", chosen->second, "withscore"}), (Line{to_string(rank), to_string(chosen->first)}));
    if (step % 50 != 49) continue;
    ASSERT_EQ(number({"zremrangebyrank", "z", to_string(rank), to_string(rank + 59)}), 60U);
    for (int i = 0; i < 60; ++i) scores.erase(chosen->second), chosen = order.erase(chosen);
    if (step % 200 == 199) dump_and_copy("z");
    Line members;
    for (const auto& each : order) members.push_back(each.second);
    ASSERT_EQ(call({"zrange", "z", "0", "-1"}), members);
    ASSERT_EQ(number({"zcount", "z", "(-2", "0"}),
              std::ranges::count_if(order, [](auto& each) { return each.first == -1 || each.first == 0; }));
  }
  EXPECT_EQ(call({"zpopmin", "z", "100000"}).size(), 2 * order.size());
}

TEST_F(TypesTest, a_scan_of_a_set_finds_each_member_that_stays_while_the_set_grows_and_shrinks) {
  std::set<std::string> lasting, found;
  Line line = {"sadd", "s"};
  for (uint64_t i = 0; i < 500; ++i) lasting.insert(line.emplace_back(element(i)));
  ASSERT_EQ(number(line), 500U);
  dump_and_copy("s");
  std::string cursor = "0";
  for (int page = 0; page == 0 || cursor != "0"; ++page) {
    line = {page % 8 < 4 ? "sadd" : "srem", "s"};
    for (uint64_t i = 0; i < 400; ++i) line.push_back(element(1'000 + 400 * static_cast<uint64_t>(page % 4) + i));
    ASSERT_EQ(number(line), 400U);
    const Line members = call({"sscan", "s", cursor, "count", "60"});
    cursor = members.front();
    found.insert(members.begin() + 1, members.end());
  }
  EXPECT_TRUE(std::ranges::includes(found, lasting));
  const Line all = call({"smembers", "s"});
  std::multiset<std::string> popped;
  while (popped.size() < all.size()) {
    for (const std::string& each : call({"spop", "s", number({"scard", "s"}) > 30 ? "29" : "1"})) popped.insert(each);
  }
  EXPECT_EQ(popped, std::multiset<std::string>(all.begin(), all.end()));
}

TEST_F(TypesTest, pending_entries_outlive_their_entries_and_a_dump) {
  call({"xgroup", "create", "x", std::string("g\0", 2), "0", "mkstream"});
  call({"xgroup", "create", "x", "g", "0"});
  for (uint64_t i = 1; i <= 600; ++i) call({"xadd", "x", to_string(i) + "-*", "f" + to_string(i % 30), element(i)});
  const std::string long_name(300, 'c');
  ASSERT_EQ(call({"xreadgroup", "group", "g", long_name, "count", "400", "streams", "x", ">"}).size(), 1U + 3 * 400);
  ASSERT_EQ(call({"xreadgroup", "group", "g", "d", "streams", "x", ">"}).size(), 1U + 3 * 200);
  ASSERT_EQ(number({"xtrim", "x", "maxlen", "~", "450"}), 100U);
  ASSERT_EQ(number({"xack", "x", "g", "1-0", "600-0", "600-0"}), 2U);
  const Line before = call({"xinfo", "stream", "x", "full", "count", "0"});
  for (int i = 0; i < 4; ++i) dump_and_copy("x");
  EXPECT_EQ(call({"xinfo", "stream", "x", "full", "count", "0"}), before);
  EXPECT_EQ(call({"xpending", "x", "g"}), (Line{"598", "2-0", "599-0", long_name, "399", "d", "199"}));
  EXPECT_EQ(call({"xautoclaim", "x", "g", "d", "0", "-", "count", "150", "justid"}).front(), "152-0");
  EXPECT_EQ(number({"xgroup", "delconsumer", "x", "g", "d"}), 199U + 51);
  EXPECT_EQ(call({"xrange", "x", "(132-0", "133"}), (Line{"133-0", "f13", element(133)}));
  group.run(api::Delete{.key = "x"});
}

TEST_F(TypesTest, a_queue_writes_about_one_page_beside_its_head_and_keeps_them_full) {
  Line line = {"rpush", "l"};
  line.resize(100'002, std::string(18, 'e'));
  call(line);
  EXPECT_LT(parts(), 100'000 * 20 / 950);
  size_t written = 0;
  for (int i = 0; i < 500; ++i) {
    call({i < 250 ? "lpop" : "rpop", "l"});
    written += group.machine().work_bytes();
  }
  EXPECT_LT(written / 500, 1'200U);
  keeps_parts = true;
}

TEST_F(TypesTest, a_command_that_fails_halfway_changes_nothing) {
  call({"rpush", "l", std::string(9_MiB, 'a'), std::string(9_MiB, 'b')});
  call({"sadd", "s", "a"});
  EXPECT_EQ(group.run(parse_line({"lpop", "l", "2"}).operation()).code, ErrorCode::kTooLarge);
  EXPECT_EQ(group.run(parse_line({"lmove", "l", "s", "left", "left"}).operation()).code, ErrorCode::kWrongType);
  EXPECT_EQ(number({"llen", "l"}), 2U);
  EXPECT_EQ(parts(), 2U);
  call({"ltrim", "l", "1", "0"});
}

TEST_F(TypesTest, each_row_has_a_sample_that_runs_and_refuses_another_type) {
  std::set<std::string_view> seen;
  group.run(api::HashPut{.key = "h", .pairs = "\1f\1v"});
  group.set("text", "v");
  for (const std::string_view sample : types::testing::kSampleCalls) {
    const Line line = split_words(sample);
    const types::Row& row = types::testing::row_of(line);
    const types::Parsed parsed = parse_line(line);
    seen.insert(row.name);
    if (row.keys.first > 0) {
      EXPECT_EQ(parsed.keys.front(), line.at(static_cast<size_t>(row.keys.first))) << sample;
    }
    api::Operation wrong = parsed.operation();
    const std::string texts = api::write_strings(std::vector<std::string_view>(parsed.keys.size(), "text"));
    wrong.keys = texts;
    EXPECT_EQ(group.run(wrong).code, ErrorCode::kWrongType) << sample;
    const api::CommandResult result = group.run(parsed.operation());
    EXPECT_EQ(result.code, ErrorCode::kOk) << sample;
    EXPECT_NE(result.value.front(), static_cast<char>(types::AnswerKind::kError)) << sample;
    EXPECT_FALSE(result.applied && row.memory == types::kReads) << sample;
  }
  EXPECT_EQ(seen.size(), types::table().size());
  EXPECT_EQ(group.get("text"), "v");
}

// A client of the wire protocol may send any bytes. run() expects that no replica stops.
TEST_F(TypesTest, forged_arguments_stop_no_replica) {
  for (int round = 0; round < 25; ++round) {
    for (const std::string_view sample : types::testing::kSampleCalls) {
      const Line line = split_words(sample);
      types::Parsed parsed = parse_line(line);
      if (rng.chance(0.5)) group.run(parsed.operation());
      if (!parsed.arguments.empty())
        parsed.arguments[rng.below(parsed.arguments.size())] =
            static_cast<char>(rng.chance(0.5) ? rng.below(4) : rng.next());
      if (rng.chance(0.2))
        parsed.key_list = write_fields(parsed.keys.front()) + (rng.chance(0.5) ? parsed.key_list : "");
      group.run(parsed.operation());
    }
  }
  group.run(api::DeleteAll{});
}

}  // namespace
}  // namespace flux::kv::testing
