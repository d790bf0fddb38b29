// Goal: collections behave like their models on both engines, at any size, and leave no part behind.
#include <gtest/gtest.h>

#include <bit>
#include <deque>
#include <map>
#include <set>

#include "engine/testing/engine_fixture.h"
#include "kv/snapshot_store.h"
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
  std::string ask(std::string_view key, const api::Query& query) {
    group.machine().read({.what = api::GetRequest{.keys = {&key, 1}, .query = query}}, {}, rng, group.outcome);
    EXPECT_TRUE(group.outcome.status.ok()) << group.outcome.status.to_string();
    return std::string(group.outcome.items.at(0).value);
  }
  static std::string one_number(auto number) { return write_fields(api::Numbers(1, static_cast<int64_t>(number))); }
  // Replaces a key by its own dump, and by a copy in another slot.
  void dump_and_copy(const std::string& key) {
    const std::string contents = ask(key, {api::Aspect::kContents});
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

TEST_F(TypesTest, collections_of_numbers_equal_their_models_whatever_else_they_get) {
  const Line odd = {"0",
                    "-0",
                    "007",
                    "+1",
                    "1.5",
                    "",
                    "9223372036854775807",
                    "-9223372036854775808",
                    "9223372036854775808",
                    std::string(300, '1'),
                    std::string("\0\1\0\1\0", 5) + std::string(300, '7')};
  const Line scores = {"0", "1", "-3", "0.5", "1700000000000", "inf", "-inf"};
  for (int round = 0; round < 12; ++round) {
    ASSERT_TRUE(round != 1 || group.did(SetVersion{kVersion4}));
    std::deque<std::string> list;
    std::set<std::string> set;
    std::map<std::string, std::string> scored;
    const uint64_t range = uint64_t{1} << rng.between(4, 62);
    for (uint64_t step = rng.below(1'200); step > 0; --step) {
      std::string one = to_string(static_cast<int64_t>(rng.below(range) - range / 4));
      if (round % 3 == 0 && rng.chance(0.01)) one = odd[rng.below(odd.size())];
      if (rng.chance(0.2) && !list.empty()) {
        ASSERT_EQ(call({"lpop", "l"}).at(0), one = list.front());
        list.pop_front();
        ASSERT_EQ(number({"srem", "s", one}), set.erase(one));
        ASSERT_EQ(number({"zrem", "z", one}), scored.erase(one));
        continue;
      }
      list.push_back(one);
      ASSERT_EQ(number({"rpush", "l", one}), list.size());
      ASSERT_EQ(number({"sadd", "s", one}), set.insert(one).second);
      call({"zadd", "z", scored[one] = scores[rng.below(scores.size())], one});
    }
    EXPECT_EQ(call({"lrange", "l", "0", "-1"}), Line(list.begin(), list.end()));
    const Line members = call({"smembers", "s"});
    EXPECT_EQ(std::multiset(members.begin(), members.end()), std::multiset(set.begin(), set.end()));
    EXPECT_EQ(number({"zcard", "z"}), scored.size());
    for (const auto& [member, score] : scored)
      ASSERT_EQ(std::stod(call({"zscore", "z", member}).at(0)), std::stod(score));
    group.expect_replicas_agree();
    for (const char* const key : {"l", "s", "z"}) group.run(api::Delete{.key = key});
  }
}

TEST_F(TypesTest, from_version_4_on_a_number_takes_about_the_bytes_of_its_bits) {
  const auto bytes_of_each = [&](const std::string& command, size_t count) {
    for (size_t i = 0; i < count; ++i) {
      Line line = {command, "k", to_string(100'000 + i)};
      if (command == "zadd") line.insert(line.begin() + 2, to_string(i));
      call(line);
    }
    size_t bytes = 0;
    for (const engine::Family family : {engine::Family::kData, engine::Family::kParts}) {
      for (const auto it = group.engine().iterate(family, {}, {}); it->valid(); it->next()) bytes += it->value().size();
    }
    group.run(api::Delete{.key = "k"});
    return bytes / count;
  };
  ASSERT_TRUE(group.did(SetVersion{kVersion3}));
  EXPECT_EQ(bytes_of_each("rpush", 100), 8U);
  ASSERT_TRUE(group.did(SetVersion{kVersion4}));
  call({"rpush", "k", "1", "2"}), call({"lpop", "k"});
  EXPECT_EQ(bytes_of_each("rpush", 100), 8U) << "a queue is not packed again";
  for (const size_t count : {100U, 3'000U}) EXPECT_EQ(bytes_of_each("rpush", count), 3U);
  for (const size_t count : {100U, 500U}) EXPECT_EQ(bytes_of_each("sadd", count), 3U);
  EXPECT_LE(bytes_of_each("zadd", 128), 7U);
}

TEST_F(TypesTest, changes_of_packed_pages_leave_the_count_of_bytes_right) {
  ASSERT_TRUE(group.did(SetVersion{kVersion4}));
  for (int i = 0; i < 400; ++i) call({"sadd", "s", to_string(100'000 + i)});
  const auto add_and_remove = [&] {
    for (int i = 0; i < 100; ++i) call({"sadd", "s", to_string(i)}), call({"srem", "s", to_string(i)});
    return ask("s", {api::Aspect::kMemory});
  };
  const std::string first = add_and_remove();
  EXPECT_EQ(add_and_remove(), first);
  keeps_parts = true;
}

TEST_F(TypesTest, from_version_4_on_a_rough_trim_keeps_few_large_entries) {
  const std::string large(5'000, 'v');
  for (int i = 0; i < 30; ++i) call({"xadd", "x", "maxlen", "~", "10", "*", "f", large});
  EXPECT_EQ(number({"xlen", "x"}), 30U);
  EXPECT_TRUE(group.did(SetVersion{kVersion4}));
  EXPECT_EQ(number({"xtrim", "x", "maxlen", "~", "25"}), 5U);
  call({"xadd", "x", "maxlen", "~", "10", "*", "f", large});
  EXPECT_EQ(number({"xlen", "x"}), 10U);
  for (int i = 0; i < 30; ++i) call({"xadd", "y", "maxlen", "~", "10", "*", "f", "v"});
  EXPECT_EQ(number({"xlen", "y"}), 30U);
  keeps_parts = true;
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

// A short element fits where the long one before it did not, and must not take its place.
TEST_F(TypesTest, pieces_of_any_size_add_up_to_the_whole_value) {
  for (uint64_t i = 1; i <= 40; ++i) {
    const std::string one = element(i * 7);
    call({"rpush", "l", one}), call({"sadd", "s", one}), call({"zadd", "z", to_string(i), one});
    call({"hsetex", "h", "fields", "1", one, one}), call({"xadd", "x", to_string(i), "f", one});
    call({"xgroup", "create", "x", to_string(i) + one, "$"});
    if (i == 1) call({"xgroup", "create", "x", "g", "0"});
    call({"xreadgroup", "group", "g", to_string(i) + one, "streams", "x", ">"});
  }
  const std::unique_ptr<engine::Snapshot> snapshot = group.engine().snapshot();
  size_t keys = 0;
  for (const auto it = snapshot->iterate(engine::Family::kData, {}, {}); it->valid(); it->next(), ++keys) {
    const auto joined = [&](size_t bytes) {
      std::string all;
      const auto add = [&](std::string_view piece, bool) { return all += piece, true; };
      EXPECT_TRUE(export_pieces(*snapshot, it->key(), read_record(it->value()).value(), bytes, add).ok());
      return all;
    };
    for (const size_t bytes : {1U, 100U, 250U, 1'000U})
      EXPECT_TRUE(joined(bytes) == joined(1_MiB)) << it->key() << bytes;
  }
  EXPECT_EQ(keys, 5U);
  group.run(api::DeleteAll{});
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

// Replicas of earlier releases store such a set member by member. The migration log has the order of its pages.
TEST(Sets, a_stored_union_has_the_bytes_of_a_set_that_got_its_members_in_turn) {
  for (const auto& [size, long_from] : {std::pair(1, 9), {60, 99}, {90, 99}, {5'000, 9'999}, {5'000, 4'999}}) {
    ShardGroup stored(1), added(1);
    Line all = {"sadd", "{s}c"};
    for (ShardGroup* const group : {&stored, &added}) {
      ASSERT_TRUE(group->configure(1, {cut(Cut::kOwn, 1), cut(Cut::kOwn, 2)}));
      ASSERT_TRUE(group->did(SetVersion{kVersion2}));
      for (const std::string key : {"{s}a", "{s}b"}) {
        Line line = {"sadd", key};
        for (int i = key == "{s}a" ? 0 : size / 2, end = i + size; i < end; ++i)
          line.push_back(std::string(i == long_from + size / 2 ? 129U : static_cast<size_t>(i % 20), 'm') +
                         to_string(i));
        group->run(parse_line(line).operation());
        const Line members = leaves_of(group->run(parse_line({"smembers", key}).operation()).value);
        if (group == &added) all.insert(all.end(), members.begin(), members.end());
      }
      for (const uint64_t shard : {1U, 2U}) ASSERT_TRUE(group->did(BeginMigrationLog{ShardId(shard), 1, 1}));
    }
    EXPECT_EQ(stored.run(parse_line({"sunionstore", "{s}c", "{s}a", "{s}b"}).operation()).value,
              added.run(parse_line(all).operation()).value);
    EXPECT_EQ(stored.engine().state_hash().value(), added.engine().state_hash().value()) << size;
    const auto count = [&](const Line& line) { return leaves_of(stored.run(parse_line(line).operation()).value); };
    EXPECT_EQ(count({"sintercard", "3", "{s}c", "{s}a", "{s}b"}), Line{to_string(size - size / 2)});
    EXPECT_EQ(count({"sdiffstore", "{s}d", "{s}c", "{s}a"}), Line{to_string(size / 2)});
  }
}

TEST_F(TypesTest, fields_end_at_their_deadlines_whether_they_are_swept_or_not) {
  ASSERT_TRUE(group.did(SetVersion{kVersion2}));
  std::map<std::string, uint64_t> deadlines;
  const auto sweep = [&] {
    const std::vector<Overdue> due = group.machine().due(WallMillis(group.now_ms), 10).value();
    for (const Overdue& each : due) group.run(api::ExpireDue{each.encoded_key, each.deadline});
  };
  for (int step = 0; step < 2'500; ++step) {
    std::erase_if(deadlines, [&](const auto& each) { return each.second <= group.now_ms; });
    const std::string name = element(rng.below(step % 1'000 < 700 ? 600 : 3));
    const uint64_t at = group.now_ms + rng.between(1, 300);
    const bool exists = deadlines.contains(name);
    if (const uint64_t choice = rng.below(20); choice < 9) {
      call({"hsetex", "h", "pxat", to_string(deadlines[name] = at), "fields", "1", name, "1"});
    } else if (choice < 11) {
      ASSERT_EQ(call({"hpexpireat", "h", to_string(at), "fields", "1", name}), Line{exists ? "1" : "-2"});
      if (exists) deadlines[name] = at;
    } else if (choice == 11 && name.size() < 8) {
      ASSERT_EQ(group.run(api::HashPut{.key = "h", .pairs = write_fields(name) + "\0011"}).integer, exists ? 0 : 1);
      deadlines[name] = UINT64_MAX;
    } else if (choice == 12 && exists) {
      ASSERT_TRUE(group.run(api::HashIncrement{.key = "h", .name = name, .delta = "1"}).applied);
    } else if (choice == 13) {
      ASSERT_EQ(group.run(api::HashDelete{.key = "h", .names = write_fields(name)}).integer, deadlines.erase(name));
    } else if (choice == 14) {
      sweep();
    } else if (choice == 15 && exists && deadlines[name] > group.now_ms + 5 && step % 5 == 0) {
      dump_and_copy("h");
    } else if (choice < 18) {
      ASSERT_EQ(call({"hpexpiretime", "h", "fields", "1", name}),
                Line{!exists ? "-2" : to_string(static_cast<int64_t>(deadlines[name]))});
    } else {
      group.set("clock", "moves");
      const std::string names = ask("h", {api::Aspect::kHashNames});
      ASSERT_EQ(api::read_strings(names)->size(), deadlines.size());
      ASSERT_EQ(ask("h", {api::Aspect::kHashCount}), deadlines.empty() ? "" : one_number(deadlines.size()));
    }
  }
  for (const auto& [name, at] : deadlines) call({"hpexpire", "h", "5000", "fields", "1", name});
  group.now_ms += 10'000;
  sweep();
  EXPECT_EQ(group.count(), 1U);
  EXPECT_EQ(*group.engine().count_range(engine::Family::kExpiry, {}, {}), 0U);
}

TEST_F(TypesTest, one_command_erases_a_thousand_expired_fields) {
  Line line = {"hsetex", "h", "px", "5", "fields", "2500"};
  for (int i = 0; i < 5'000; ++i) line.push_back(to_string(i));
  call(line);
  call({"hpersist", "h", "fields", "1", "0"});
  const Version version = group.machine().last_version();
  group.now_ms += 10;
  EXPECT_FALSE(group.run(api::unchanged("h", version)).applied);
  for (const int64_t erased : {1'000, 1'000, 499}) {
    const Overdue due = group.machine().due(WallMillis(group.now_ms), 10).value().at(0);
    EXPECT_EQ(group.run(api::ExpireDue{due.encoded_key, due.deadline}).integer, erased);
    EXPECT_EQ(ask("h", {api::Aspect::kHashCount}), one_number(1));
  }
  EXPECT_TRUE(group.machine().due(WallMillis(group.now_ms), 10)->empty());
  EXPECT_EQ(parts(), 1U);
  keeps_parts = true;
}

TEST_F(TypesTest, a_hash_keeps_its_own_deadline_when_expired_fields_are_erased) {
  call({"hsetex", "h", "px", "5", "fields", "2", "a", "1", "b", "2"});
  call({"hpersist", "h", "fields", "1", "b"});
  ASSERT_TRUE(group.run(api::SetExpiry{.key = "h", .expiry = {api::Expiry::Kind::kIn, 1'000}}).applied);
  for (const uint64_t keys_left : {1U, 0U}) {
    group.now_ms += 600;
    const std::vector<Overdue> due = group.machine().due(WallMillis(group.now_ms), 10).value();
    for (const Overdue& each : due) group.run(api::ExpireDue{each.encoded_key, each.deadline});
    EXPECT_EQ(group.count(), keys_left);
  }
}

TEST_F(TypesTest, a_field_that_has_expired_is_new_before_it_is_swept) {
  group.run(api::HashPut{.key = "h", .pairs = "\1f\1v\1g\1v"});
  call({"hpexpire", "h", "5", "fields", "1", "f"});
  group.now_ms += 10;
  EXPECT_EQ(group.run(api::HashPut{.key = "h", .pairs = "\1f\1w", .only_new = true}).integer, 1);
  EXPECT_EQ(call({"httl", "h", "fields", "1", "f"}), Line{"-1"});
  keeps_parts = true;
}

TEST_F(TypesTest, a_command_that_names_too_many_bytes_of_fields_changes_nothing) {
  call({"hsetex", "h", "ex", "100", "fields", "2", "small", "v", "large", std::string(8_MiB, 'v')});
  for (const std::string_view start : {"hexpire h 5", "hpersist h", "httl h", "hgetdel h"}) {
    Line line = types::testing::split_words(std::string(start) + " fields 34 small");
    line.insert(line.end(), 33, "large");
    EXPECT_EQ(group.run(parse_line(line).operation()).code, ErrorCode::kTooLarge) << start;
  }
  Line line = {"hexpire", "h", "200", "gt", "fields", "1000"};
  line.insert(line.end(), 1'000, "small");
  EXPECT_EQ(number(line), 1U);
  keeps_parts = true;
}

TEST_F(TypesTest, the_effects_of_a_script_are_refused_if_a_further_field_has_expired_since) {
  group.run(api::HashPut{.key = "h", .pairs = "\1f\1v\1g\1v\1h\1v"});
  call({"hpexpire", "h", "10", "fields", "1", "f"});
  call({"hpexpire", "h", "50", "fields", "1", "g"});
  const api::Command commands[] = {api::Compare{.key = "h"}, api::Effects{.clock = WallMillis(group.now_ms + 20)}};
  for (const ErrorCode code : {ErrorCode::kOk, ErrorCode::kWrongShard}) {
    group.now_ms += 30;
    EXPECT_EQ(group.apply({.commands = commands, .branches = {.compares = 1}}).status.code(), code);
  }
  keeps_parts = true;
}

TEST_F(TypesTest, a_key_that_leaves_no_room_for_parts_has_its_string_whole) {
  ASSERT_TRUE(group.did(SetVersion{kVersion2}));
  const std::string key(40'000, '\0');
  const Line line = {"set", key, "v", "ifne", "w"};
  const types::Parsed set = parse_line(line);
  for (const api::Command& command :
       {api::Command(set.operation()), {api::SetRange{key, 100_KiB, "x"}}, {api::Delete{key}}}) {
    const api::KeyspaceRef ranges{KeyspaceId(7), api::KeyspaceKind::kRange};
    EXPECT_TRUE(group.apply({.commands = {&command, 1}, .keyspace = ranges}).results.at(0).applied);
  }
}

TEST_F(TypesTest, fields_that_have_expired_do_not_hinder_a_copy) {
  for (int i = 0; i < 9; ++i) call({"hsetex", "h", "px", "1000", "fields", "1", to_string(i), std::string(8_MiB, 'v')});
  call({"hsetex", "h", "fields", "1", "lasting", "v"});
  EXPECT_EQ(group.run(api::Copy{.source = "h", .destination = "h2"}).code, ErrorCode::kTooLarge);
  group.now_ms += 2'000;
  EXPECT_TRUE(group.run(api::Copy{.source = "h", .destination = "h2"}).applied);
  EXPECT_EQ(call({"httl", "h2", "fields", "2", "lasting", "0"}), (Line{"-1", "-2"}));
  keeps_parts = true;
}

TEST_F(TypesTest, a_field_without_a_deadline_ends_later_than_any_other) {
  group.run(api::HashPut{.key = "h", .pairs = "\1f\1v"});
  EXPECT_EQ(number({"hexpire", "h", "100", "gt", "fields", "1", "f"}), 0U);
  EXPECT_EQ(number({"hexpire", "h", "100", "lt", "fields", "1", "f"}), 1U);
  EXPECT_EQ(number({"hexpire", "h", "200", "gt", "fields", "1", "f"}), 1U);
  keeps_parts = true;
}

TEST_F(TypesTest, a_read_waits_for_a_field_that_only_the_wall_clock_has_ended) {
  call({"hsetex", "h", "px", "50", "fields", "2", "a", "1", "b", "2"});
  call({"hpersist", "h", "fields", "1", "b"});
  const std::string_view keys[] = {"h"};
  for (const uint64_t later : {10U, 100U}) {
    group.machine().read({.what = api::GetRequest{.keys = keys, .query = {api::Aspect::kHashCount}}},
                         WallMillis(group.now_ms + later), rng, group.outcome);
    EXPECT_EQ(group.outcome.overdue.size(), later / 100);
  }
  keeps_parts = true;
}

TEST_F(TypesTest, a_large_string_is_its_model_and_a_change_writes_only_its_parts) {
  ASSERT_TRUE(group.did(SetVersion{kVersion2}));
  std::string model;
  for (int step = 0; step < 600; ++step) {
    const size_t at = rng.below(40) * 4'096 + rng.below(3) * 2'047;
    const std::string bytes(rng.between(1, 9'000),
                            rng.chance(0.4) ? '\0' : static_cast<char>(rng.next() | (rng.chance(0.5) ? 0xFF : 0)));
    model.resize(std::max(model.size(), at + bytes.size()));
    model.replace(at, bytes.size(), bytes);
    ASSERT_EQ(group.run(api::SetRange{.key = "t", .offset = at, .value = bytes}).integer, std::ssize(model));
    ASSERT_LT(group.machine().work_bytes(), 36_KiB);
    const size_t first = rng.below(model.size()), last = rng.between(first, model.size() - 1);
    const std::string part = model.substr(first, last - first + 1);
    const api::BitRange range{
        .first = static_cast<int64_t>(first), .last = static_cast<int64_t>(last), .bit = rng.chance(0.5)};
    ASSERT_EQ(ask("t", {api::Aspect::kStringRange, write_fields(api::StringRange{range.first, *range.last})}), part);
    int64_t ones = 0, found = -1;
    for (size_t i = part.size(); i-- > 0;) {
      const auto byte = static_cast<uint8_t>(part[i]);
      ones += std::popcount(byte);
      if (const int skipped = range.bit ? std::countl_zero(byte) : std::countl_one(byte); skipped < 8)
        found = static_cast<int64_t>(8 * (first + i)) + skipped;
    }
    ASSERT_EQ(ask("t", {api::Aspect::kBitCount, write_fields(range)}), one_number(ones));
    ASSERT_EQ(ask("t", {api::Aspect::kBitPosition, write_fields(range)}), one_number(found));
    if (step % 100 == 99) dump_and_copy("t"), group.run(api::Append{.key = "t"});
  }
  EXPECT_GT(parts(), 20U);
  EXPECT_EQ(group.run(api::Delete{.key = "t", .return_old = true}).value, model);
}

TEST_F(TypesTest, a_string_is_copied_although_it_has_more_bytes_than_a_command_takes_elements) {
  ASSERT_TRUE(group.did(SetVersion{kVersion2}));
  group.run(api::SetRange{.key = "t", .offset = api::kElementsPerCommandMax, .value = "x"});
  EXPECT_TRUE(group.run(api::Copy{.source = "t", .destination = "t2"}).applied);
  EXPECT_TRUE(group.get("t2") == group.get("t"));
  keeps_parts = true;
}

TEST_F(TypesTest, a_missing_key_differs_from_every_value) {
  EXPECT_EQ(call({"set", "t", "v", "ifeq", ""}), Line());
  EXPECT_EQ(call({"set", "t", "v", "ifne", ""}), Line{"OK"});
  EXPECT_EQ(call({"set", "t2", "v", "ifdne", "0123456789abcdef"}), Line{"OK"});
  EXPECT_EQ(group.count(), 2U);
}

TEST_F(TypesTest, cluster_version_1_gets_no_spread_string_and_no_deadline_of_a_field) {
  EXPECT_TRUE(group.run(api::SetRange{.key = "t", .offset = 100'000, .value = "x"}).applied);
  EXPECT_EQ(group.run(api::SetRange{.key = "t", .offset = 16_MiB, .value = "x"}).code, ErrorCode::kTooLarge);
  EXPECT_EQ(group.run(api::Restore{.key = "h", .type = api::ValueType::kHash, .contents = "\1f\1v\1\x7F"}).code,
            ErrorCode::kInvalidArgument);
}

TEST_F(TypesTest, a_repeated_pop_gets_its_large_element_while_the_budget_lasts) {
  ASSERT_TRUE(group.did(SetVersion{kVersion2}));
  group.run(api::OpenSession{.client = 7, .opened = WallMillis(1)});
  const Line line = {"lpop", "l"};
  const types::Parsed pop = parse_line(line);
  for (uint64_t number = 1; number <= 4; ++number) {
    call({"rpush", "l", std::string(10_MiB, 'e') + to_string(number)});
    group.ask(pop.operation(), 7, number);
    if (number == 2) group.reload();
  }
  EXPECT_EQ(group.ask(pop.operation(), 7, 1).status.code(), ErrorCode::kOutcomeUnknown);
  for (uint64_t number = 2; number <= 4; ++number) {
    EXPECT_TRUE(group.ask(pop.operation(), 7, number).results.at(0).value.ends_with("e" + to_string(number)));
  }
}

TEST_F(TypesTest, a_closed_session_gives_back_the_budget_of_its_large_replies) {
  ASSERT_TRUE(group.did(SetVersion{kVersion2}));
  const Line line = {"lpop", "l"};
  const types::Parsed pop = parse_line(line);
  for (uint64_t client = 1; client <= 3; ++client) {
    group.run(api::OpenSession{.client = client, .opened = WallMillis(group.now_ms)});
    call({"rpush", "l", std::string(12_MiB, 'e')});
    group.ask(pop.operation(), client, 1);
    if (client == 2) group.run(api::CloseSession{.client = client});
  }
  EXPECT_EQ(group.ask(pop.operation(), 1, 1).status.code(), ErrorCode::kOk);
}

TEST_F(TypesTest, a_string_is_loaded_in_pieces) {
  ASSERT_TRUE(group.did(SetVersion{kVersion2}));
  std::string whole;
  for (uint32_t piece = 0; piece < 4; ++piece) {
    const std::string bytes(10'000, static_cast<char>(piece));
    whole += bytes;
    EXPECT_TRUE(group.run(api::Load{.key = "t", .is_last = piece == 3, .piece = piece, .contents = bytes}).applied);
  }
  EXPECT_EQ(group.run(api::Delete{.key = "t", .return_old = true}).value, whole);
}

TEST_F(TypesTest, a_hyperloglog_keeps_the_element_that_makes_it_dense) {
  for (int i = 0; group.get("p").size() < 12_KiB; ++i) {
    call({"pfadd", "p", to_string(i)});
    ASSERT_EQ(number({"pfadd", "p", to_string(i)}), 0U) << i;
  }
}

TEST_F(TypesTest, a_hyperloglog_has_the_same_bytes_whether_elements_come_alone_or_together) {
  Line together = {"pfadd", "p2"};
  for (int i = 0; i < 600; ++i) call({"pfadd", "p", together.emplace_back(to_string(i % 500))});
  call(together);
  EXPECT_EQ(group.get("p"), group.get("p2"));
}

TEST_F(TypesTest, a_sort_without_weights_takes_a_set_in_the_order_of_its_bytes) {
  call({"sadd", "s", "d", "a", "e", "c", "b"});
  EXPECT_EQ(call({"sort", "s", "by", "nosort", "desc", "limit", "1", "3"}), (Line{"d", "c", "b"}));
}

TEST_F(TypesTest, forged_hyperloglogs_get_an_error_and_stay_as_they_are) {
  call({"pfadd", "p", "a", "b", "c"});
  const std::string valid = group.get("p");
  for (int round = 0; round < 500; ++round) {
    std::string forged = valid;
    if (round % 5 == 0) forged.resize(rng.below(2 * forged.size()) + 1, '\x7F');
    forged[rng.below(forged.size())] = static_cast<char>(rng.next());
    group.set("p", forged);
    const bool is_refused = call({"pfadd", "p", "d"}).at(0).size() > 1;
    EXPECT_EQ(call({"pfmerge", "p2", "p"}) != Line{"OK"}, is_refused);
    EXPECT_TRUE(!is_refused || group.get("p") == forged);
  }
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
  ASSERT_TRUE(group.did(SetVersion{kVersion3}));
  std::set<uint16_t> seen;
  group.run(api::HashPut{.key = "h", .pairs = "\1f\1v"});
  group.set("text", "v");
  call({"sadd", "members", "m"});
  for (const std::string_view sample : types::testing::kSampleCalls) {
    const Line line = split_words(sample);
    const types::Parsed parsed = parse_line(line);
    const types::Row& row = *types::find_row(parsed.number);
    seen.insert(row.number);
    if (row.keys.first > 0) {
      EXPECT_EQ(parsed.keys.front(), line.at(static_cast<size_t>(row.keys.first))) << sample;
    }
    api::Operation wrong = parsed.operation();
    const bool is_of_strings = row.group == "string" || row.group == "hyperloglog";
    const std::string others =
        api::write_strings(std::vector<std::string_view>(parsed.keys.size(), is_of_strings ? "members" : "text"));
    wrong.keys = others;
    const ErrorCode refusal =
        row.name == "msetex" || row.name == "json.mget" || row.name == "bf.exists" || row.name == "bf.mexists"
            ? ErrorCode::kOk
        : row.name == "delex" ? ErrorCode::kInvalidArgument
                              : ErrorCode::kWrongType;
    EXPECT_EQ(group.run(wrong).code, refusal) << sample;
    const api::CommandResult result = group.run(parsed.operation());
    EXPECT_EQ(result.code, ErrorCode::kOk) << sample;
    EXPECT_NE(result.value.front(), static_cast<char>(types::AnswerKind::kError)) << sample;
    EXPECT_FALSE(result.applied && !parsed.writes()) << sample;
  }
  EXPECT_EQ(seen.size(), types::table().size());
  EXPECT_EQ(group.get("text"), "v");
  keeps_parts = true;  // the settings of XCFGSET
}

// A client of the wire protocol may send any bytes. run() expects that no replica stops.
TEST_F(TypesTest, forged_arguments_stop_no_replica) {
  ASSERT_TRUE(group.did(SetVersion{kVersion3}));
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
