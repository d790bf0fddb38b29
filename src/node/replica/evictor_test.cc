// Goal: each policy chooses the keys that its name promises, and an eviction erases only what the leader has seen.
#include "node/replica/evictor.h"

#include <fmt/core.h>
#include <gtest/gtest.h>

#include "kv/testing/shard_group.h"

namespace flux::node {
namespace {

using enum api::EvictionPolicy;

class Eviction : public ::testing::Test {
 protected:
  Eviction() {
    group.did(kv::SetVersion{kVersion2});
    group.configure(1, {kv::testing::cut(kv::ShardCut::Kind::kOwn, 1), kv::testing::cut(kv::ShardCut::Kind::kOwn, 2)});
  }

  WallMillis now() const { return WallMillis(group.now_ms); }
  uint64_t refresh(api::EvictionPolicy policy, bool leads = true) {
    return evictor.refresh({{api::kDefaultKeyspaceId, policy}}, leads).value();
  }
  void write(std::string_view prefix, int count, int64_t ttl_ms = 0) {
    const api::Expiry expiry{ttl_ms == 0 ? api::Expiry::Kind::kClear : api::Expiry::Kind::kIn, ttl_ms};
    for (int i = 0; i < count; ++i) group.set(fmt::format("{}{}", prefix, i), std::string(100, 'v'), expiry);
    group.now_ms += 1'000;
  }
  void read(std::string_view prefix, int count, int times = 1) {
    const api::Item found{.found = true};
    for (int i = 0; i < count * times; ++i) {
      const std::string key = fmt::format("{}{}", prefix, i % count);
      const std::string_view view = key;
      evictor.note_read(api::kDefaultKeyspaceId, {&view, 1}, {&found, 1}, now());
    }
    group.now_ms += 1'000;
  }
  int kept(std::string_view prefix, int count) {
    int found = 0;
    for (int i = 0; i < count; ++i) found += group.get(fmt::format("{}{}", prefix, i)) != "(none)" ? 1 : 0;
    return found;
  }
  void commit() {
    const api::CommandResult result = group.shard(proposed);
    std::exchange(on_committed, nullptr)(static_cast<uint64_t>(result.integer));
  }
  // Evicts in small steps, as a cache does that is being written.
  void shrink_to_keys(api::EvictionPolicy policy, uint64_t keys) {
    for (int step = 0; step < 10'000 && group.count() > keys; ++step) {
      refresh(policy);
      evictor.shrink_to(group.engine().data_bytes() - 1'000);
      ASSERT_TRUE(evictor.evict(now()).ok());
      if (on_committed != nullptr) commit();
    }
  }

  kv::testing::ShardGroup group{1};
  Rng rng{1};
  kv::ShardCommand proposed;
  absl::AnyInvocable<void(uint64_t)> on_committed;
  Evictor evictor{group.machine(), rng, [this](const kv::ShardCommand& command, auto done) {
                    proposed = command;
                    on_committed = std::move(done);
                  }};
};

TEST_F(Eviction, lru_keeps_what_was_read_or_written_last) {
  write("read", 500);
  write("old", 1'500);
  write("new", 500);
  refresh(kAllKeysLru);
  read("read", 500);
  shrink_to_keys(kAllKeysLru, 1'500);
  EXPECT_EQ(kept("read", 500), 500);
  EXPECT_EQ(kept("new", 500), 500);
  EXPECT_NEAR(kept("old", 1'500), 500, 10);
}

TEST_F(Eviction, lfu_keeps_what_was_read_often_until_that_is_long_ago) {
  write("often", 500);
  write("once", 1'500);
  refresh(kAllKeysLfu);
  read("often", 500, 3);
  read("once", 1'500);
  shrink_to_keys(kAllKeysLfu, 1'500);
  EXPECT_GT(kept("often", 500), 490);

  group.now_ms += 600'000;
  read("once", 1'500);
  shrink_to_keys(kAllKeysLfu, 1'200);
  EXPECT_LT(kept("often", 500), 250);
}

TEST_F(Eviction, volatile_policies_leave_keys_without_a_deadline) {
  write("lasting", 500);
  EXPECT_EQ(refresh(kVolatileTtl), 0);
  write("late", 500, 2'000'000);
  write("soon", 500, 1'000'000);
  shrink_to_keys(kVolatileTtl, 1'010);
  EXPECT_EQ(kept("late", 500), 500);
  EXPECT_LE(kept("soon", 500), 10);
  shrink_to_keys(kVolatileLru, 800);
  shrink_to_keys(kVolatileLfu, 700);
  shrink_to_keys(kVolatileRandom, 500);
  EXPECT_EQ(group.count(), 500);
  EXPECT_EQ(kept("lasting", 500), 500);
  refresh(kVolatileRandom);
  EXPECT_EQ(refresh(kVolatileRandom), 0);
}

TEST_F(Eviction, a_volatile_policy_leaves_the_keys_of_other_keyspaces) {
  const api::Command put = api::Put{.key = "lock", .value = "v", .expiry = {api::Expiry::Kind::kIn, 500'000}};
  ASSERT_TRUE(group.apply({.commands = std::span(&put, 1), .keyspace = {.id = KeyspaceId(2)}}).status.ok());
  write("cached", 3, 1'000'000);
  refresh(kVolatileTtl);
  evictor.shrink_to(0);
  ASSERT_TRUE(evictor.evict(now()).ok());
  for (const kv::Evict::Victim& victim : std::get<kv::Evict>(proposed).victims) {
    EXPECT_NE(api::decoded_key(victim.encoded_key), "lock");
  }
}

TEST_F(Eviction, a_volatile_search_passes_the_deadlines_of_other_keyspaces_and_ends_after_a_round) {
  // More than the search for one command looks at.
  for (int batch = 0; batch < 75; ++batch) {
    std::vector<std::string> keys(1'000);
    std::vector<api::Command> puts;
    for (std::string& key : keys) {
      key = fmt::format("{}:{}", batch, puts.size());
      puts.emplace_back(api::Put{.key = key, .expiry = {api::Expiry::Kind::kIn, 500'000}});
    }
    ASSERT_TRUE(group.apply({.commands = puts, .keyspace = {.id = KeyspaceId(2)}}).status.ok());
  }
  write("cached", 3, 1'000'000);
  EXPECT_GT(refresh(kVolatileTtl), 0);
  evictor.shrink_to(0);
  for (int step = 0; step < 20 && evictor.has_work(); ++step) {
    ASSERT_TRUE(evictor.evict(now()).ok());
    if (on_committed != nullptr) commit();
  }
  EXPECT_EQ(kept("cached", 3), 0);
  EXPECT_FALSE(evictor.has_work());
}

TEST_F(Eviction, an_evictor_that_is_behind_allows_half_as_many_bytes_as_it_evicts) {
  write("key", 1'000);
  refresh(kAllKeysRandom);
  const uint64_t bytes = group.engine().data_bytes();
  evictor.shrink_to(bytes / 100 * 95);
  EXPECT_FALSE(evictor.is_behind());
  evictor.shrink_to(bytes / 100 * 95 - bytes / 4);
  ASSERT_TRUE(evictor.evict(now()).ok());
  evictor.shrink_to(0);
  EXPECT_TRUE(evictor.is_behind());
  EXPECT_FALSE(evictor.has_allowance());

  commit();
  const uint64_t evicted = bytes - group.engine().data_bytes();
  evictor.note_proposed(evicted / 4);
  EXPECT_TRUE(evictor.has_allowance());
  evictor.note_proposed(evicted / 4 * 3);
  EXPECT_FALSE(evictor.has_allowance());

  refresh(kAllKeysRandom, false);
  EXPECT_FALSE(evictor.is_behind()) << "a follower holds no writes back";
}

TEST_F(Eviction, busy_neighbours_do_not_lose_keys_for_lack_of_a_choice) {
  write("{a}", 1'000);
  write("{b}", 4'000);
  shrink_to_keys(kAllKeysLru, 4'400);  // the hand goes round once
  const int before = kept("{a}", 1'000);
  read("{a}", 1'000);
  shrink_to_keys(kAllKeysLru, 3'000);
  EXPECT_GT(kept("{a}", 1'000), before - 20);
}

TEST_F(Eviction, several_nodes_that_ask_for_the_same_room_get_it_once) {
  write("key", 1'000);
  refresh(kAllKeysRandom);
  const uint64_t wanted = group.engine().data_bytes() / 10 * 9;
  evictor.shrink_to(wanted);
  ASSERT_TRUE(evictor.evict(now()).ok());
  evictor.shrink_to(wanted);
  commit();
  EXPECT_FALSE(evictor.has_work());
  EXPECT_GT(group.count(), 890);
  EXPECT_LT(group.count(), 930);
  EXPECT_EQ(evictor.evicted_keys(), 1'000 - group.count());
}

TEST_F(Eviction, a_follower_evicts_nothing_and_keeps_a_sample_of_its_reads) {
  write("key", 100);
  refresh(kAllKeysLru, false);
  read("key", 100, 100);
  evictor.shrink_to(0);
  EXPECT_FALSE(evictor.has_work());
  EXPECT_EQ(evictor.take_reads().size(), Evictor::kReadsKeptMax);
  EXPECT_TRUE(evictor.take_reads().empty());
}

TEST_F(Eviction, a_key_that_was_written_or_locked_since_its_choice_stays) {
  write("key", 3);
  refresh(kAllKeysRandom);
  evictor.shrink_to(0);
  ASSERT_TRUE(evictor.evict(now()).ok());
  ASSERT_EQ(std::get<kv::Evict>(proposed).victims.size(), 3);
  group.set("key0", "new");
  const kv::Step lock =
      kv::Lock{.id = {.group = GroupId(2), .term = Term(1), .number = 1}, .keys = {{api::encoded_key({}, "key1")}}};
  const std::string bytes = write_fields(lock);
  ASSERT_TRUE(group.run(api::TxnStep{.bytes = bytes}).applied);
  commit();
  EXPECT_EQ(group.count(), 2);
  EXPECT_EQ(group.get("key2"), "(none)");
}

}  // namespace
}  // namespace flux::node
