// Goal: a feed has each change once, with what it replaced and why; it is cut at the same place on all replicas, and
// says from where on it is complete.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/testing/expect_probe.h"
#include "engine/testing/engine_fixture.h"
#include "kv/testing/shard_group.h"

namespace flux::kv::testing {
namespace {

using api::Change;
using api::ChangeKind;
using engine::testing::TemporaryDir;
using ::testing::ElementsAre;

// The group has all keys of the default keyspace, and a second replica on RocksDB.
class FeedTest : public ::testing::Test {
 protected:
  FeedTest() { EXPECT_TRUE(group.configure(1, {cut(Cut::kOwn, 1), cut(Cut::kOwn, 2)})); }
  ~FeedTest() override {
    group.expect_replicas_agree();
    group.expect_log_makes_the_same();
  }

  void begin(const api::FeedLimits& limits = {}) {
    EXPECT_TRUE(group.did(BeginFeed{.keyspace = api::kDefaultKeyspaceId, .limits = limits}));
  }
  // The page stays valid until the next call.
  const api::FeedPage& read(Version after = {}, size_t bytes_max = 10_MiB) {
    group.machine().read(
        {.what = api::FeedRequest{.group = GroupId(1), .after = after, .bytes_max = bytes_max, .ranges = true}},
        WallMillis(0), rng, outcome);
    EXPECT_TRUE(outcome.status.ok()) << outcome.status.to_string();
    page = read_fields<api::FeedPage>(outcome.items.at(0).value, "page").value();
    changes = api::read_changes(page.changes).value();
    return page;
  }
  // "incrby n=7 <5": the event, the key, the new value if there is one, and the old one.
  std::vector<std::string> events(Version after = {}) {
    read(after);
    std::vector<std::string> texts;
    for (const Change& each : changes) {
      std::string& text = texts.emplace_back(api::event_of(each));
      text += " " + std::string(api::decoded_key(each.key));
      if (each.kind == ChangeKind::kSet) text += "=" + std::string(each.value);
      if (each.old_value) text += " <" + std::string(*each.old_value);
    }
    return texts;
  }

  TemporaryDir dir;
  std::unique_ptr<engine::RocksStore> store =
      std::move(engine::RocksStore::open(dir.path() + "/db", engine::testing::kSmallRocks)).value();
  ShardGroup group{1, store.get()};
  Rng rng{1};
  ReadOutcome outcome;
  api::FeedPage page;
  std::vector<Change> changes;
};

TEST_F(FeedTest, a_change_says_what_it_has_replaced_and_why) {
  group.set("before", "1");
  begin({.old_values = true});
  const Version begun = group.machine().last_version();
  group.run(api::Increment{.key = "n", .delta = 5});
  group.run(api::Increment{.key = "n", .delta = 2});
  group.run(api::Append{.key = "before", .value = "2"});
  group.run(api::SetRange{.key = "before", .offset = 0, .value = "x"});
  group.run(api::SetExpiry{.key = "n", .expiry = {.kind = api::Expiry::Kind::kIn, .millis = 1'000}});
  group.run(api::SetExpiry{.key = "n", .expiry = {.kind = api::Expiry::Kind::kClear}});
  group.run(api::Copy{.source = "n", .destination = "{n}copy", .replace = true});
  group.run(api::Copy{.source = "n", .destination = "{n}new", .replace = true, .remove_source = true});
  group.run(api::Delete{.key = "before"});
  group.run(api::Delete{.key = "before"});  // changes nothing
  EXPECT_THAT(events(), ElementsAre("incrby n=5", "incrby n=7 <5", "append before=12 <1", "setrange before=x2 <12",
                                    "expire n=7 <7", "persist n=7 <7", "copy_to {n}copy=7", "rename_to {n}new=7",
                                    "rename_from n <7", "del before <x2"));
  EXPECT_EQ(page.begin, begun);
  EXPECT_EQ(page.through, group.machine().last_version());
  for (size_t i = 1; i < changes.size(); ++i) EXPECT_GE(changes[i].version, changes[i - 1].version);
  EXPECT_EQ(changes[1].previous, changes[0].version);
  EXPECT_EQ(changes[0].previous, Version()) << "the key is new";
}

TEST_F(FeedTest, a_key_expires_once) {
  begin();
  const api::Expiry soon{.kind = api::Expiry::Kind::kIn, .millis = 10};
  group.set("a", "1", soon);
  group.set("b", "1", soon);
  group.set("c", "1", soon);
  group.now_ms += 100;
  group.set("a", "2");                 // nobody has noticed the deadline yet
  group.run(api::Delete{.key = "b"});  // the same
  read();
  const WallMillis deadline = *changes.at(2).deadline;
  const std::string c = api::encoded_key({}, "c");
  group.run(api::ExpireDue{.encoded_key = c, .deadline = deadline});
  group.run(api::ExpireDue{.encoded_key = c, .deadline = deadline});
  EXPECT_THAT(events(), ElementsAre("set a=1", "set b=1", "set c=1", "expired a", "set a=2", "expired b", "expired c"));
  EXPECT_EQ(changes[4].previous, Version());
}

TEST_F(FeedTest, a_deleted_range_is_one_change) {
  begin();
  group.set(low_key(1), "1");
  group.set(high_key(1), "1");
  group.run(api::DeleteAll{});
  read();
  ASSERT_EQ(changes.size(), 3u);
  EXPECT_EQ(changes[2].kind, ChangeKind::kClear);
  EXPECT_EQ(changes[2].key, "");
  EXPECT_EQ(changes[2].value, "") << "adjacent shards are one range";
  ASSERT_EQ(page.served.size(), 1u) << "adjacent shards are one range";
  EXPECT_EQ(page.served[0], api::keyspace_range({}));
}

TEST_F(FeedTest, a_page_for_a_prefix_leaves_out_other_keys_but_no_deleted_range) {
  begin();
  group.set("app:1", "1");
  group.set("other", "2");
  const auto ask = [&](Version after) {
    group.machine().read({.what = api::FeedRequest{.group = GroupId(1), .after = after, .prefix = "app:"}},
                         WallMillis(0), rng, outcome);
    page = read_fields<api::FeedPage>(outcome.items.at(0).value, "page").value();
    changes = api::read_changes(page.changes).value();
  };
  ask({});
  ASSERT_EQ(changes.size(), 1u);
  EXPECT_EQ(api::decoded_key(changes[0].key), "app:1");
  ask(changes[0].version);
  EXPECT_EQ(changes.size(), 0u);
  EXPECT_EQ(page.through, group.machine().last_version()) << "the reader need not look at the other key again";
  EXPECT_GT(outcome.count, 0u) << "so the answer does not wait for more changes";
  group.run(api::DeleteAll{});
  ask(page.through);
  ASSERT_EQ(changes.size(), 1u);
  EXPECT_EQ(changes[0].kind, ChangeKind::kClear);
}

TEST_F(FeedTest, pages_end_between_entries_and_leave_nothing_out) {
  begin();
  for (int i = 0; i < 100; ++i) group.set("k" + std::to_string(i), std::string(100, 'v'));
  size_t found = 0, pages = 0;
  for (Version after; after < group.machine().last_version(); ++pages) {
    read(after, 1'000);
    EXPECT_GT(page.through, after);
    found += changes.size();
    after = page.through;
  }
  EXPECT_EQ(found, 100u);
  EXPECT_GT(pages, 10u);
  read(Version(), 1);
  EXPECT_EQ(changes.size(), 1u) << "one entry fits any page";
  read(Version(UINT64_MAX));
  EXPECT_EQ(changes.size(), 0u);
  EXPECT_EQ(page.through, group.machine().last_version());
}

TEST_F(FeedTest, large_requests_of_one_entry_are_pages_of_their_own) {
  group.set("v", std::string(1_MiB, 'v'));
  begin();
  const api::Command append = api::Append{.key = "v", .value = "x"};
  const std::vector<api::WriteRequest> requests(20, api::WriteRequest{.commands = {&append, 1}});
  group.apply_all(requests);
  read(Version(), 100'000'000);
  EXPECT_EQ(changes.size(), 3u) << "a page has 4 MiB at most, unless one request changes more";
  size_t found = 0;
  for (Version after; after < group.machine().last_version(); after = page.through) {
    read(after, 1);
    EXPECT_EQ(changes.size(), 1u);
    found += changes.size();
  }
  EXPECT_EQ(found, 20u);
}

TEST_F(FeedTest, a_request_that_replaces_too_much_leaves_old_values_out) {
  const flux::testing::ExpectProbe reached("a request replaces more than a page of its feed can hold");
  begin({.old_values = true});
  const std::string large(15_MiB, 'v');
  for (const char* key : {"a", "b", "c"}) group.set(key, large);
  const Version before = group.machine().last_version();
  const api::Command all[] = {api::Delete{.key = "a"}, api::Delete{.key = "b"}, api::Delete{.key = "c"}};
  group.apply({.commands = all});
  read(before);
  ASSERT_EQ(changes.size(), 3u);
  EXPECT_TRUE(changes[0].old_value && changes[1].old_value);
  EXPECT_FALSE(changes[2].old_value);
}

TEST_F(FeedTest, a_request_that_writes_too_much_is_a_gap) {
  const flux::testing::ExpectProbe reached("a request writes more than a page of its feed can hold");
  begin();
  group.set("a", std::string(15_MiB, 'v'));
  const api::Command append = api::Append{.key = "a", .value = "x"};
  const std::vector<api::Command> four(4, append);
  group.apply({.commands = four});
  EXPECT_THAT(events(), ElementsAre());
  EXPECT_EQ(page.begin, group.machine().last_version());
  group.reload();
  group.set("b", "1");
  EXPECT_THAT(events(), ElementsAre("set b=1"));
}

TEST_F(FeedTest, from_version_2_a_request_stores_one_value_of_a_key) {
  EXPECT_TRUE(group.did(SetVersion{kVersion2}));
  begin({.old_values = true});
  group.set("a", std::string(6_MiB, 'v'));
  const Version before = group.machine().last_version();
  const std::vector<api::Command> seven(7, api::Append{.key = "a", .value = "x"});
  group.apply({.commands = seven});
  read(before);
  EXPECT_LT(page.begin, before) << "there is no gap";
  ASSERT_EQ(changes.size(), 7u) << "each cause stays";
  EXPECT_EQ(changes.front().old_value->size(), 6_MiB);
  EXPECT_EQ(changes.back().value.size(), 6_MiB + 7);
  EXPECT_LT(page.changes.size(), 12_MiB + 1_KiB);
}

TEST_F(FeedTest, from_version_2_only_the_final_values_of_a_request_can_be_too_much) {
  EXPECT_TRUE(group.did(SetVersion{kVersion2}));
  std::vector<api::Command> appends;
  for (const char* key : {"a", "b", "c"}) {
    group.set(key, std::string(14_MiB, 'v'));
    appends.emplace_back(api::Append{.key = key, .value = "x"});
  }
  begin({.old_values = true});
  group.apply({.commands = std::span(appends).first(2)});
  read();
  ASSERT_EQ(changes.size(), 2u);
  EXPECT_FALSE(changes[1].old_value);
  group.apply({.commands = appends});
  EXPECT_EQ(read().begin, group.machine().last_version());
}

TEST_F(FeedTest, old_changes_are_forgotten_by_size) {
  begin({.bytes_max = 1_MiB});
  for (int i = 0; i < 3'000; ++i) {
    group.set("k" + std::to_string(i % 7), std::string(1'000, 'v'));
    if (i % 500 == 0) group.reload();
  }
  read();
  EXPECT_GT(page.begin, Version());
  EXPECT_LT(page.changes.size(), 1_MiB + 64_KiB);
  EXPECT_GT(page.changes.size(), 900'000u);
  EXPECT_GT(changes.front().version, page.begin);
  const auto bytes = group.engine().approximate_bytes(engine::Family::kChanges, "", "");
  EXPECT_LT(bytes, 1'200'000u) << "they are deleted, too";
}

TEST_F(FeedTest, old_changes_are_forgotten_by_age) {
  begin({.age_max_ms = 64'000});
  for (int i = 0; i < 300; ++i) {
    group.set("k", std::to_string(i));
    group.now_ms += 999;
  }
  read();
  EXPECT_NEAR(static_cast<double>(changes.size()), 64, 2);
}

TEST_F(FeedTest, a_feed_begins_anew_for_old_values_and_ends) {
  group.machine().read({.what = api::FeedRequest{.group = GroupId(1)}}, WallMillis(0), rng, outcome);
  EXPECT_EQ(outcome.status.code(), ErrorCode::kUnavailable);
  EXPECT_EQ(group.shard(BeginFeed{.keyspace = api::kDefaultKeyspaceId, .limits = {.bytes_max = 1}}).code,
            ErrorCode::kInvalidArgument);
  begin();
  group.set("a", "1");
  begin({.bytes_max = 2_MiB});
  EXPECT_THAT(events(), ElementsAre("set a=1")) << "other limits change nothing else";
  begin({.bytes_max = 2_MiB, .old_values = true});
  EXPECT_THAT(events(), ElementsAre());
  group.set("a", "2");
  EXPECT_THAT(events(), ElementsAre("set a=2 <1"));
  EXPECT_TRUE(group.did(EndFeed{.keyspace = api::kDefaultKeyspaceId}));
  EXPECT_EQ(group.engine().approximate_count(engine::Family::kChanges, "", ""), 0u);
  group.set("a", "3");
  EXPECT_EQ(group.engine().approximate_count(engine::Family::kChanges, "", ""), 0u);
}

}  // namespace
}  // namespace flux::kv::testing
