// Goal: a derived index equals its keys after any changes, however its absorbing is cut into steps.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "api/elements.h"
#include "index/query.h"
#include "kv/derived_reads.h"
#include "kv/testing/shard_group.h"

namespace flux::kv::testing {
namespace {

const api::IndexDefinition kTextIndex{
    .id = 9, .name = "i", .prefixes = {""}, .schema = {{"t", "t", api::FieldKind::kText}}};

// A group with the index, which absorbs only when it is told to.
struct Indexed {
  explicit Indexed(uint64_t id, std::vector<ShardCut> cuts) : group(id) {
    group.did(SetVersion{kVersion4});
    group.configure(1, std::move(cuts));
    group.did(BeginIndex{kTextIndex});
    dirty().watch(kTextIndex);
  }
  DirtyKeys& dirty() { return group.machine().state().indexes.dirty(); }
  void hset(std::string_view key, std::string_view text) {
    group.ask(api::HashPut{.key = key, .pairs = api::write_strings(std::vector<std::string_view>{"t", text})});
  }
  IndexView view() {
    const GroupState& state = group.machine().state();
    return {kTextIndex, state.engine.snapshot(), state.clock(), state.served_ranges({})};
  }
  Status absorb(size_t steps = SIZE_MAX, bool may_grow = true) {
    IndexView now = view();
    derived.advance(now, std::exchange(*dirty().find(kTextIndex.id), {}));
    for (; steps > 0 && !derived.equals(now); --steps) FLUX_RETURN_IF_ERROR(derived.absorb(now, may_grow));
    return {};
  }
  index::GroupAnswer ask(decltype(index::GroupQuestion::what) what) {
    IndexView now = view();
    types::WorkMeter meter;
    return answer_question(derived, now, {kTextIndex.id, std::move(what)}, meter).value();
  }
  std::set<std::string> found(std::string_view query) {
    EXPECT_TRUE(absorb().ok());
    const index::Lookup lookup{.condition = index::parse_query(kTextIndex, query, {}).value(), .limit = 10'000};
    return ask(lookup).matches | std::views::transform(&index::Match::key) | std::ranges::to<std::set>();
  }

  ShardGroup group;
  DerivedIndex derived{kTextIndex};
};

class DerivedIndexTest : public ::testing::Test {
 protected:
  std::set<std::string> fill(std::string_view text, int count = 200) {
    std::set<std::string> keys;
    for (int i = 0; i < count; ++i) a.hset(*keys.insert("k" + std::to_string(i)).first, text);
    return keys;
  }
  Indexed a{1, {cut(Cut::kOwn, 1), cut(Cut::kOwn, 2)}};
};

TEST_F(DerivedIndexTest, writes_and_flushes_fall_between_any_two_steps) {
  Rng rng(1);
  std::set<std::string> red;
  for (int round = 0; round < 3'000; ++round) {
    const std::string key = "k" + std::to_string(rng.below(300));
    const uint64_t way = rng.below(200);
    if (way == 0) a.group.ask(api::DeleteAll()), red.clear();
    if (way == 1) a.dirty().mark_all();
    way % 3 == 0 ? void(a.group.ask(api::Delete{.key = key})) : a.hset(key, way % 3 == 1 ? "red" : "blue");
    way % 3 == 1 ? void(red.insert(key)) : void(red.erase(key));
    if (rng.chance(0.2)) {
      EXPECT_TRUE(a.absorb(1).ok());
    }
    if (rng.chance(0.02)) {
      EXPECT_EQ(a.found("red"), red) << round;
    }
  }
}

TEST_F(DerivedIndexTest, a_loaded_state_is_read_again) {
  fill("red");
  ASSERT_TRUE(a.absorb().ok());
  a.hset("k1", "blue");
  a.hset("new", "blue");
  a.group.ask(api::Delete{.key = "k2"});
  *a.dirty().find(kTextIndex.id) = {};  // as if a snapshot had brought these changes
  EXPECT_THAT(a.ask(index::Audit()).faults, ::testing::UnorderedElementsAre("k1: the index differs from the value",
                                                                            "k2: the index has a key that is gone",
                                                                            "new: the index differs from the value"));
  ASSERT_TRUE(a.group.machine().load().ok());
  EXPECT_THAT(a.found("blue"), ::testing::ElementsAre("k1", "new"));
  EXPECT_THAT(a.ask(index::Audit()).faults, ::testing::IsEmpty());
}

TEST_F(DerivedIndexTest, a_large_value_is_found_after_its_shard_has_moved) {
  Indexed b(2, {});
  std::set<std::string> keys = fill("red " + std::string(300, 'x'));
  a.group.did(BeginMigrationLog{ShardId(2), 7, 1});
  b.group.did(BeginStaging{ShardId(2), kMiddle, "", GroupId(1), 7, 1});
  pull_all(a.group, b.group, 2);
  EXPECT_THAT(b.found("red"), ::testing::IsEmpty());
  a.group.configure(2, {cut(Cut::kOwn, 1), cut(Cut::kGive, 2, 2)});
  b.group.configure(2, {cut(Cut::kOwn, 2, 1)});
  pull_all(a.group, b.group, 2, 2);
  for (const std::string& key : a.found("red")) keys.erase(key);
  EXPECT_GT(keys.size(), 50U);
  EXPECT_EQ(b.found("red"), keys);
}

TEST_F(DerivedIndexTest, a_build_without_memory_stops_and_a_flush_ends_it) {
  fill("red");
  ASSERT_TRUE(a.absorb(2).ok());
  EXPECT_EQ(a.absorb(SIZE_MAX, false).code(), ErrorCode::kOutOfMemory);
  EXPECT_FALSE(a.ask(index::Audit()).is_built);
  a.group.ask(api::DeleteAll());
  EXPECT_TRUE(a.absorb(SIZE_MAX, false).ok());
  EXPECT_EQ(a.derived.index().count(), 0U);
}

TEST_F(DerivedIndexTest, too_many_dirty_keys_become_a_range) {
  Dirt dirt;
  for (int i = 0; i <= 250'000; ++i) dirt.add(std::to_string(i));
  EXPECT_THAT(dirt.keys, ::testing::IsEmpty());
  EXPECT_THAT(dirt.ranges, ::testing::ElementsAre(api::keyspace_range({})));
}

}  // namespace
}  // namespace flux::kv::testing
