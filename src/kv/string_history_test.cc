// Goal: a feed keeps a change of a large string in a few bytes, and its readers still get each whole value.
#include <gtest/gtest.h>

#include "engine/testing/engine_fixture.h"
#include "kv/testing/shard_group.h"

namespace flux::kv::testing {
namespace {

class StringHistoryTest : public ::testing::Test {
 protected:
  using Value = std::optional<std::string>;
  // The values of a key before and after one request.
  struct Step {
    Value old, value;
    bool operator==(const Step&) const = default;
  };
  using Steps = std::map<std::pair<Version, std::string>, Step>;

  StringHistoryTest() { EXPECT_TRUE(group.configure(1, {cut(Cut::kOwn, 1), cut(Cut::kOwn, 2)})); }
  void TearDown() override {
    group.expect_replicas_agree();
    group.expect_log_makes_the_same();
  }

  void begin(const api::FeedLimits& limits, ClusterVersion version = kVersion3) {
    EXPECT_TRUE(group.did(SetVersion{kVersion2}));
    EXPECT_TRUE(version == kVersion2 || group.did(SetVersion{version}));
    EXPECT_TRUE(group.did(BeginFeed{.keyspace = api::kDefaultKeyspaceId, .limits = limits}));
  }
  void write(std::string_view key, uint64_t offset, std::string_view bytes = "x") {
    EXPECT_TRUE(group.run(api::SetRange{.key = key, .offset = offset, .value = bytes}).applied);
  }
  Value get(std::string_view key) {
    std::string value = group.get(key);
    return value == "(none)" ? Value() : std::move(value);
  }
  // Reads page after page, as a client does. Sets `gap` to the end of the last gap.
  Steps read(Version after = {}) {
    Steps steps;
    while (after < group.machine().last_version()) {
      const api::FeedRequest request{.group = GroupId(1), .after = after, .bytes_max = 100_KiB};
      group.machine().read({.what = request}, WallMillis(0), rng, group.outcome);
      EXPECT_TRUE(group.outcome.status.ok()) << group.outcome.status.to_string();
      const auto page = read_fields<api::FeedPage>(group.outcome.items.at(0).value, "page").value();
      if (page.begin > after) after = gap = page.begin;
      const std::vector<api::Change> changes = api::read_changes(page.changes).value();
      for (const api::Change& change : changes) {
        if (change.version <= after) continue;
        EXPECT_EQ(change.omitted_bytes, 0U);
        const Step first{.old = Value(change.old_value), .value = {}};
        Step& step =
            steps.try_emplace({change.version, std::string(api::decoded_key(change.key))}, first).first->second;
        step.value = change.kind == api::ChangeKind::kSet ? Value(change.value) : Value();
      }
      after = page.through;
    }
    return steps;
  }
  uint64_t feed_bytes() { return group.machine().feeds().bytes(); }

  engine::testing::Engines rocks{engine::testing::Kind::kRocks};
  ShardGroup group{1, &rocks.store()};
  Rng rng{7};
  Version gap;
};

TEST_F(StringHistoryTest, a_changed_byte_costs_no_copy_of_its_string) {
  write("bits", 1'000'000);
  begin({});
  write("bits", 0);
  const uint64_t before = feed_bytes();
  const Version after = group.machine().last_version();
  for (uint64_t i = 1; i <= 20; ++i) {
    write("bits", 1'000 * i);
    group.run(api::SetExpiry{.key = "bits", .expiry = {api::Expiry::Kind::kIn, 1'000'000}});
  }
  EXPECT_LT(feed_bytes() - before, 40U * 200);
  const Steps steps = read(after);
  ASSERT_EQ(steps.size(), 40U);
  EXPECT_EQ(std::ranges::count(*steps.begin()->second.value, 'x'), 3);
  EXPECT_TRUE(steps.rbegin()->second.value == get("bits"));
}

TEST_F(StringHistoryTest, a_feed_of_version_2_has_each_value_in_its_change) {
  begin({}, kVersion2);
  for (uint64_t i = 0; i < 3; ++i) write("bits", 100'000 + i);
  EXPECT_GT(feed_bytes(), 300'000U);
  EXPECT_TRUE(group.did(SetVersion{kVersion3}));
  for (uint64_t i = 0; i < 3; ++i) write("bits", i);
  EXPECT_LT(feed_bytes(), 410'000U);
  EXPECT_TRUE(read().rbegin()->second.value == get("bits"));
}

TEST_F(StringHistoryTest, readers_get_the_values_before_and_after_each_request) {
  const std::string keys[] = {"{k}a", "{k}b", "{k}c"};
  for (const std::string& key : keys) write(key, 30'000);
  begin({.bytes_max = 4_MiB, .old_values = true});
  std::string text(600_KiB, '\0');
  for (char& each : text) each = static_cast<char>(rng.below(3));
  const auto draw = [&]() -> api::Command {
    const std::string_view key = keys[rng.below(3)], other = keys[rng.below(3)];
    const auto some = [&](size_t most) { return std::string_view(text).substr(rng.below(9), rng.between(1, most)); };
    const uint64_t kind = rng.below(100);
    if (kind < 60) return api::SetRange{.key = key, .offset = rng.below(40'000), .value = some(kind < 5 ? 9'000 : 9)};
    if (kind < 75) return api::Append{.key = key, .value = some(100)};
    if (kind < 85) return api::SetExpiry{.key = key, .expiry = {api::Expiry::Kind::kIn, 1'000'000}};
    if (kind < 87) return api::Put{.key = key, .value = some(30'000)};
    if (kind < 96 && key != other) {
      return api::Copy{.source = key, .destination = other, .replace = true, .remove_source = kind < 93};
    }
    if (kind < 99) return api::Delete{.key = key};
    return api::SetRange{.key = key, .offset = 5, .value = text};  // too large for a list of edits
  };
  Steps expected;
  for (int round = 1; round <= 600; ++round) {
    std::vector<api::Command> commands(rng.chance(0.7) ? 1 : 4);
    std::ranges::generate(commands, draw);
    const Value before[] = {get(keys[0]), get(keys[1]), get(keys[2])};
    const Version version = group.apply({.commands = commands}).position.version;
    for (size_t i = 0; i < 3; ++i) expected[{version, keys[i]}] = {.old = before[i], .value = get(keys[i])};
    if (rng.chance(0.05)) group.reload();
    if (round % 20 != 0) continue;
    const Steps steps = read(Version(expected.begin()->first.first.value() - 1));
    for (const auto& [place, step] : expected) {
      const auto found = steps.find(place);
      if (place.first > gap) {
        ASSERT_TRUE(found != steps.end() ? found->second == step : step.old == step.value) << round << place.second;
      }
    }
    ASSERT_LT(gap, version);
    ASSERT_LT(feed_bytes(), 7_MiB);
    expected.clear();
  }
  EXPECT_GT(group.machine().feeds().begin(), version_at(WallMillis(kStart + 100))) << "the feed was never cut";
}

TEST_F(StringHistoryTest, the_limit_of_a_feed_holds_for_its_strings_and_they_end_with_it) {
  begin({.bytes_max = 1_MiB});
  for (uint64_t i = 0; i < 40; ++i) {
    for (uint64_t key = 0; key <= i; ++key) write(low_key(key), 50'000 + i);
    ASSERT_LT(feed_bytes(), 1_MiB + 300_KiB);
  }
  const Steps steps = read();
  ASSERT_FALSE(steps.empty());
  EXPECT_TRUE(steps.rbegin()->second.value == get(steps.rbegin()->first.second));
  EXPECT_TRUE(group.did(EndFeed{.keyspace = api::kDefaultKeyspaceId}));
  EXPECT_EQ(group.engine().count_range(engine::Family::kChanges, {}, {}).value(), 0U);
  EXPECT_EQ(group.engine().count_range(engine::Family::kMeta, "strings/", "strings0").value(), 0U);
}

TEST_F(StringHistoryTest, a_string_that_is_loaded_in_pieces_leaves_no_parts_behind) {
  begin({});
  const std::string piece(1_MiB, 'v');
  for (uint32_t number = 0; number < 3; ++number)
    group.run(api::Load{.key = "k", .is_last = number == 2, .piece = number, .contents = piece});
  EXPECT_TRUE(read().rbegin()->second.value == piece + piece + piece);
  group.run(api::Delete{.key = "k"});
  EXPECT_EQ(group.engine().count_range(engine::Family::kParts, {}, {}).value(), 0U);
}

TEST_F(StringHistoryTest, a_string_that_is_renamed_or_outgrows_a_change_has_its_old_value) {
  for (const std::string_view key : {"{k}a", "b"}) write(key, 20'000);
  const Value old = get("b");
  begin({.old_values = true});
  const Version before = group.machine().last_version();
  group.run(api::Copy{.source = "{k}a", .destination = "{k}c", .remove_source = true});
  EXPECT_TRUE(read(before).begin()->second == (Step{.old = old, .value = {}}));
  EXPECT_TRUE(get("{k}c") == old);
  const api::Command commands[] = {api::SetRange{.key = "b", .offset = api::kValueBytesMax, .value = "y"}};
  const Version grown = group.apply({.commands = commands}).position.version;
  group.machine().read({.what = api::FeedRequest{.group = GroupId(1), .after = Version(grown.value() - 1)}}, {}, rng,
                       group.outcome);
  const auto page = read_fields<api::FeedPage>(group.outcome.items.at(0).value, "page").value();
  const api::Change change = api::read_changes(page.changes).value().at(0);
  EXPECT_TRUE(change.old_value == old);
  EXPECT_EQ(change.omitted_bytes, api::kValueBytesMax + 1);
  EXPECT_TRUE(get("b")->starts_with(*old));
}

TEST_F(StringHistoryTest, values_that_their_request_replaces_make_no_gap) {
  begin({});
  std::vector<api::Command> commands;
  for (int i = 0; i < 4; ++i) {
    commands.insert(commands.end(),
                    {api::Delete{.key = "k"}, api::SetRange{.key = "k", .offset = 12_MiB, .value = "x"}});
  }
  const Version before = group.machine().last_version();
  group.apply({.commands = commands});
  EXPECT_EQ(read(before).size(), 1U);
  EXPECT_EQ(gap, Version());
}

TEST_F(StringHistoryTest, a_feed_that_begins_anew_keeps_its_limits) {
  const api::FeedLimits limits{.bytes_max = 5_MiB, .age_max_ms = 7'000, .old_values = true};
  begin(limits);
  std::vector<std::string> keys;
  std::vector<api::Command> commands;
  for (uint64_t i = 0; i < 18; ++i) keys.push_back(low_key(i));
  for (const std::string& key : keys) commands.push_back(api::SetRange{.key = key, .offset = 15_MiB, .value = "x"});
  const Version version = group.apply({.commands = commands}).position.version;
  EXPECT_EQ(group.machine().feeds().begin(), version);
  EXPECT_EQ(feed_bytes(), 0U);
  EXPECT_EQ(group.machine().feeds().limits().at(api::kDefaultKeyspaceId), limits);
}

TEST_F(StringHistoryTest, a_request_whose_values_fit_no_page_is_a_gap) {
  begin({});
  std::vector<api::Command> commands;
  for (const std::string_view key : {"a", "b", "c"}) {
    write(key, 15_MiB);
    commands.push_back(api::Append{.key = key, .value = "y"});
  }
  const Version before = group.machine().last_version();
  const Version large = group.apply({.commands = commands}).position.version;
  group.set("small", "1");
  EXPECT_EQ(read(before).size(), 1U);
  EXPECT_EQ(gap, large);
}

}  // namespace
}  // namespace flux::kv::testing
