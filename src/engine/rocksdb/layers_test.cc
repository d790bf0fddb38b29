// Goal: layers reach RocksDB whole and in order, whatever the disk does, and their memory stays within the limit.
#include <atomic>
#include <chrono>
#include <future>
#include <set>
#include <thread>

#include "base/rng.h"
#include "engine/rocksdb/layer.h"
#include "engine/testing/engine_fixture.h"
#include "engine/testing/watched_disk.h"

namespace flux::engine::testing {
namespace {

class Layers : public ::testing::Test {
 protected:
  static constexpr uint64_t kMemory = 4_MiB;

  Layers() : store(std::move(RocksStore::open(db, {.block_cache_bytes = kMemory, .env = &disk})).value()) {}
  void TearDown() override { disk.set_hook(nullptr); }

  static std::unique_ptr<Engine> engine_of(RocksStore& from, uint64_t group = 1) {
    return std::move(from.engine(GroupId(group))).value();
  }
  // Like a state machine: some parts, then the number of the round.
  static Status write_round(Engine& engine, uint64_t round, uint64_t keys) {
    Rng rng(round);
    Batch batch;
    if (round % 5 == 0) batch.erase_range(Family::kData, "k2", "k5");
    for (uint64_t i = 0; i < keys; ++i) {
      const std::string key = fmt::format("k{}", rng.below(100 * keys));
      rng.chance(0.2) ? batch.erase(Family::kData, key) : batch.put(Family::kData, key, noise(rng, 400));
      if (i % 10 == 0) FLUX_RETURN_IF_ERROR(engine.write_part(std::exchange(batch, {})));
    }
    batch.put(Family::kMeta, "round", std::to_string(round));
    return engine.write(std::move(batch));
  }
  static std::string noise(Rng& rng, size_t bytes) {
    std::string text;
    while (text.size() < bytes) text += std::to_string(rng.next());
    return text;
  }
  static uint64_t round_of(Engine& engine) {
    PinnedValue value;
    return *engine.get(Family::kMeta, "round", value) ? std::stoull(std::string(value.view())) : 0;
  }
  // Writes as a replica does, until the engine tells it to pause. Returns the last round.
  static uint64_t write_until_behind(Engine& engine, uint64_t round = 0) {
    while (!engine.is_behind() && round < 1'000) EXPECT_TRUE(write_round(engine, ++round, 101).ok());
    EXPECT_TRUE(engine.is_behind());
    return round;
  }
  void expect_durable_after_reopening(std::unique_ptr<Engine> engine, uint64_t round) {
    const uint64_t hash = *engine->state_hash();
    engine.reset();
    store.reset();
    store = std::move(RocksStore::open(db, {})).value();
    engine = engine_of(*store);
    EXPECT_EQ(round_of(*engine), round);
    EXPECT_EQ(*engine->state_hash(), hash);
  }

  TemporaryDir dir;
  const std::string db = dir.path() + "/db";
  WatchedDisk disk;
  std::unique_ptr<RocksStore> store;
};

TEST_F(Layers, a_crash_at_any_step_leaves_a_whole_round_and_all_that_was_flushed) {
  struct Crash {
    std::string path;
    uint64_t flushed;
  };
  std::vector<Crash> crashes;
  std::atomic<uint64_t> flushed = 0;
  disk.set_hook([&] {
    for (const bool is_power_cut : {false, true}) {
      crashes.push_back({.path = fmt::format("{}/crash{}", dir.path(), crashes.size()), .flushed = flushed});
      disk.copy(db, crashes.back().path, is_power_cut);
    }
    return rocksdb::Status::OK();
  });
  const std::unique_ptr<Engine> engine = engine_of(*store);
  std::vector<std::pair<uint64_t, uint64_t>> states = {{*engine->state_hash(), 0}};  // hash and count, by round
  // Small layers go through the memtable, and large ones become files.
  for (const uint64_t keys : {5U, 100U, 5U, 5U, 100U, 5U}) {
    ASSERT_TRUE(write_round(*engine, states.size(), keys).ok());
    states.emplace_back(*engine->state_hash(), engine->count());
    engine->seal();
    if (states.size() % 4 != 3) continue;
    ASSERT_TRUE(engine->flush().ok());
    flushed = states.size() - 1;
  }
  disk.set_hook(nullptr);
  std::set<uint64_t> rounds;
  for (const Crash& crash : crashes) {
    SCOPED_TRACE(crash.path);
    const Result<std::unique_ptr<RocksStore>> again = RocksStore::open(crash.path, {.is_read_only = true});
    ASSERT_TRUE(again.ok()) << again.status().to_string();
    const std::unique_ptr<Engine> found = engine_of(**again);
    const uint64_t round = round_of(*found);
    EXPECT_GE(round, crash.flushed);
    EXPECT_EQ(std::pair(*found->state_hash(), found->count()), states.at(round));
    rounds.insert(round);
  }
  EXPECT_GE(rounds.size(), 5U);
}

TEST_F(Layers, a_part_without_its_end_is_never_saved) {
  std::unique_ptr<Engine> engine = engine_of(*store);
  ASSERT_TRUE(write_round(*engine, 1, 10).ok());
  ASSERT_TRUE(seal_and_flush(*engine).ok());
  const uint64_t hash = *engine->state_hash();
  ASSERT_TRUE(engine->put_now(Family::kData, "a large one", std::string(2 * kMemory, 'v'), Existed::kNo));
  engine->maintain();
  ASSERT_TRUE(seal_and_flush(*engine).ok());
  engine.reset();
  engine = engine_of(*store);
  EXPECT_EQ(*engine->state_hash(), hash);
}

TEST_F(Layers, a_disk_that_hangs_holds_no_call_and_memory_stays_bounded) {
  std::promise<void> answers;
  disk.set_hook([answered = answers.get_future().share()] { return answered.wait(), rocksdb::Status::OK(); });
  std::unique_ptr<Engine> engine = engine_of(*store);
  const uint64_t round = write_until_behind(*engine);
  EXPECT_LT(store->stats().layer_bytes, kMemory * 3 / 4);
  EXPECT_EQ(round_of(*engine), round);
  ASSERT_TRUE(store->remove(GroupId(2)).ok());
  EXPECT_EQ(engine_of(*store, 2)->count(), 0U) << "a new replica starts";
  answers.set_value();
  ASSERT_TRUE(engine->flush().ok());
  EXPECT_FALSE(engine->is_behind());
  expect_durable_after_reopening(std::move(engine), round);
}

TEST_F(Layers, a_full_disk_pauses_the_writes_until_there_is_space) {
  disk.set_hook([] { return rocksdb::Status::NoSpace(); });
  std::unique_ptr<Engine> engine = engine_of(*store);
  ASSERT_TRUE(write_round(*engine, 1, 2'000).ok());
  EXPECT_EQ(seal_and_flush(*engine).code(), ErrorCode::kNoSpace);
  const uint64_t round = write_until_behind(*engine, 1);
  EXPECT_LT(store->stats().unsaved_bytes, kMemory + kMemory / 16);
  engine->seal();
  EXPECT_TRUE(engine->is_behind()) << "an attempt to cut the log makes no room";
  disk.set_hook(nullptr);
  EXPECT_TRUE(comes_true([&] { return !engine->is_behind(); }));
  ASSERT_TRUE(write_round(*engine, round + 1, 10).ok());
  expect_durable_after_reopening(std::move(engine), round + 1);
}

TEST_F(Layers, a_layer_without_room_is_saved_with_the_deletions_behind_it) {
  std::unique_ptr<Engine> engine = engine_of(*store);
  ASSERT_TRUE(write_round(*engine, 1, 2'000).ok() && seal_and_flush(*engine).ok());
  std::promise<void> two_are_sealed;
  disk.set_hook([this, held = two_are_sealed.get_future().share()] {
    held.wait();
    const bool is_large =
        disk.next_step() == "sync layer.part" && std::filesystem::file_size(db + "/layer.part") > 400_KiB;
    return is_large ? rocksdb::Status::NoSpace() : rocksdb::Status::OK();
  });
  for (const uint64_t round : {2U, 3U}) {
    EXPECT_TRUE(write_round(*engine, round, round == 2 ? 2'000 : 100).ok());
    engine->seal();
  }
  two_are_sealed.set_value();
  ASSERT_EQ(engine->flush().code(), ErrorCode::kNoSpace);
  for (const uint64_t round : {4U, 6U}) ASSERT_TRUE(write_round(*engine, round, 2'000).ok());
  ASSERT_FALSE(engine->is_behind());
  Batch most;
  most.erase_range(Family::kData, "k1", "k9");
  most.put(Family::kData, "k5", "after the range");
  ASSERT_TRUE(engine->write(std::move(most)).ok());
  ASSERT_TRUE(comes_true([&] { return engine->flush().ok(); }));

  const auto on_disk = std::move(RocksStore::open(db, {.is_read_only = true})).value();
  EXPECT_EQ(*engine_of(*on_disk)->state_hash(), *engine->state_hash());
  EXPECT_EQ(engine_of(*on_disk)->count(), engine->count());
  ASSERT_TRUE(write_round(*engine, 10, 10).ok());
  expect_durable_after_reopening(std::move(engine), 10);
}

TEST(LayerChanges, of_several_layers_have_the_effect_of_one_after_the_other) {
  LayerBudget budget(rocksdb::NewLRUCache(1_MiB));
  for (uint64_t seed = 1; seed <= 200; ++seed) {
    Rng rng(seed);
    std::map<std::string, std::string> found;
    for (char key = 'a'; key < 'm'; ++key) found[{key}] = "old";
    std::map<std::string, std::string> model = found;
    LayerChanges all = Layer(budget, seed).changes();
    for (int layers = 0; layers < 3; ++layers) {
      Layer layer(budget, seed);
      for (int changes = 0; changes < 6; ++changes) {
        const std::string key{static_cast<char>('a' + rng.below(12))};
        if (rng.chance(0.6)) {
          layer.put(Family::kData, key, model[key] = std::to_string(rng.next()));
        } else if (const std::string end{static_cast<char>(key[0] + 3)}; rng.chance(0.5)) {
          layer.erase_range(Family::kData, key, end);
          model.erase(model.lower_bound(key), model.lower_bound(end));
        } else {
          layer.erase(Family::kData, key);
          model.erase(key);
        }
      }
      all.append(layer.changes());
    }
    for (const ErasedRanges ranges = all.erased_ranges(); const auto& [low, high] : ranges.of(Family::kData))
      found.erase(found.lower_bound(low), found.lower_bound(high));
    std::string last;
    const auto apply = [&](Family, std::string_view key, std::optional<std::string_view> value) {
      EXPECT_LT(std::exchange(last, key), key);
      found.erase(last);
      if (value) found[last] = *value;
      return Status();
    };
    ASSERT_TRUE(all.for_each(apply).ok());
    ASSERT_EQ(found, model) << "seed " << seed;
  }
}

// A sync that fails may have written the bytes all the same.
TEST_F(Layers, whichever_step_finds_no_space_the_store_goes_on_or_opens_again) {
  std::set<bool> has_gone_on;
  uint64_t round = 0;
  for (std::atomic<bool> has_failed = true; has_failed.exchange(false);) {
    SCOPED_TRACE(fmt::format("step {}", ++round));
    std::unique_ptr<Engine> engine = engine_of(*store);
    const uint64_t before = *engine->state_hash();
    disk.set_hook([&has_failed, steps = round]() mutable {
      if (--steps != 0) return rocksdb::Status::OK();
      has_failed = true;
      return rocksdb::Status::NoSpace();
    });
    ASSERT_TRUE(write_round(*engine, round, 100).ok());
    const uint64_t after = *engine->state_hash();
    Status status = seal_and_flush(*engine);
    if (status.code() == ErrorCode::kNoSpace) status = engine->flush();
    has_gone_on.insert(status.ok());
    disk.set_hook(nullptr);
    engine.reset();
    store.reset();
    Result<std::unique_ptr<RocksStore>> again = RocksStore::open(db, {.block_cache_bytes = kMemory, .env = &disk});
    ASSERT_TRUE(again.ok()) << again.status().to_string();
    store = *std::move(again);
    const uint64_t found = *engine_of(*store)->state_hash();
    EXPECT_TRUE(found == after || (found == before && !status.ok())) << status.to_string();
  }
  EXPECT_EQ(has_gone_on.size(), 2U);
}

TEST_F(Layers, a_layer_is_not_ingested_after_an_error_of_rocksdb) {
  const std::unique_ptr<Engine> engine = engine_of(*store);
  ASSERT_TRUE(write_round(*engine, 1, 5).ok());
  disk.set_hook([] { return rocksdb::Status::IOError(); });
  ASSERT_EQ(seal_and_flush(*engine).code(), ErrorCode::kIo) << "of the memtable";
  disk.set_hook(nullptr);
  ASSERT_TRUE(write_round(*engine, 2, 100).ok());
  EXPECT_EQ(seal_and_flush(*engine).code(), ErrorCode::kIo);
}

TEST_F(Layers, a_broken_disk_fails_the_next_write_and_no_later_layer_is_saved) {
  std::unique_ptr<Engine> engine = engine_of(*store);
  std::promise<void> fails;
  disk.set_hook([failed = fails.get_future().share()] { return failed.wait(), rocksdb::Status::IOError(); });
  for (const uint64_t keys : {100U, 5U}) {
    ASSERT_TRUE(write_round(*engine, keys, keys).ok());
    engine->seal();
  }
  fails.set_value();
  EXPECT_EQ(engine->flush().code(), ErrorCode::kIo);
  disk.set_hook(nullptr);
  EXPECT_FALSE(engine->is_behind());
  EXPECT_EQ(write_round(*engine, 101, 5).code(), ErrorCode::kIo);
  engine.reset();
  store.reset();
  store = std::move(RocksStore::open(db, {})).value();
  EXPECT_EQ(round_of(*engine_of(*store)), 0U);
}

TEST_F(Layers, the_file_of_an_interrupted_layer_is_not_overwritten) {
  std::unique_ptr<Engine> engine = engine_of(*store);
  ASSERT_TRUE(write_round(*engine, 1, 100).ok());
  ASSERT_TRUE(seal_and_flush(*engine).ok());
  for (const auto& file : std::filesystem::directory_iterator(db)) {
    const bool is_layer = file.path().extension() == ".sst" && file.file_size() > 10_KiB;
    if (is_layer) std::filesystem::create_hard_link(file.path(), db + "/layer.part");
  }
  ASSERT_TRUE(std::filesystem::exists(db + "/layer.part"));
  ASSERT_TRUE(write_round(*engine, 2, 100).ok());
  expect_durable_after_reopening(std::move(engine), 2);
}

TEST_F(Layers, many_groups_share_one_limit) {
  std::promise<void> answers;
  disk.set_hook([answered = answers.get_future().share()] { return answered.wait(), rocksdb::Status::OK(); });
  std::vector<std::unique_ptr<Engine>> engines;
  for (uint64_t group = 1; group <= 16; ++group) engines.push_back(engine_of(*store, group));
  for (const std::unique_ptr<Engine>& engine : engines) write_until_behind(*engine);
  EXPECT_LT(store->stats().layer_bytes, kMemory + kMemory / 8);
  answers.set_value();
  store->limit_memory(kMemory / 8);
  EXPECT_TRUE(comes_true([&] {
    for (const std::unique_ptr<Engine>& engine : engines) engine->maintain();
    return store->memory_used() < kMemory / 2 && store->stats().layer_bytes <= kMemory / 16;
  }));
}

TEST_F(Layers, records_that_are_read_stay_in_memory_within_the_limit) {
  std::unique_ptr<Engine> engine = engine_of(*store);
  Rng rng(1);
  constexpr int kKeys = 20'000;
  Batch batch;
  for (int i = 0; i < kKeys; ++i) batch.put(Family::kData, std::to_string(i), noise(rng, 400), Existed::kNo);
  ASSERT_TRUE(engine->write(std::move(batch)).ok());
  engine.reset();
  ASSERT_TRUE(store->flush().ok());
  engine = engine_of(*store);
  uint64_t most = 0;
  for (int i = 0; i < 3 * kKeys; ++i) {
    const std::string key = std::to_string(i % kKeys);
    Lookup lookup;
    lookup.key = key;
    ASSERT_TRUE(engine->multi_get({&lookup, 1}, SIZE_MAX).ok() && lookup.found);
    engine->maintain();
    if (i % 100 == 0) most = std::max(most, store->stats().layer_bytes);
  }
  EXPECT_GT(most, kMemory / 4);
  EXPECT_LT(most, kMemory * 3 / 4);
}

TEST_F(Layers, erased_data_leaves_the_disk_without_further_writes) {
  const std::unique_ptr<Engine> engine = engine_of(*store);
  Rng rng(1);
  Batch batch;
  for (int i = 0; i < 10'000; ++i) batch.put(Family::kData, std::to_string(i), noise(rng, 400), Existed::kNo);
  ASSERT_TRUE(engine->write(std::exchange(batch, {})).ok());
  ASSERT_TRUE(seal_and_flush(*engine).ok());
  ASSERT_GT(store->stats().sst_bytes, 2_MiB);
  batch.erase_range(Family::kData, "", "");
  ASSERT_TRUE(engine->write(std::move(batch)).ok());
  EXPECT_EQ(engine->approximate_bytes(Family::kData, "1", "9"), 0U);
  EXPECT_TRUE(comes_true([&] { return engine->maintain(), store->stats().sst_bytes < 100_KiB; }));
}

TEST_F(Layers, a_compaction_keeps_the_first_layer_while_a_snapshot_is_open) {
  const std::unique_ptr<Engine> engine = engine_of(*store);
  Rng rng(1);
  Batch batch;
  for (int i = 0; i < 100; ++i) batch.put(Family::kData, fmt::format("kept{}", i), noise(rng, 400));
  for (int i = 0; i < 5'000; ++i) batch.erase(Family::kData, fmt::format("gone{}", i));
  ASSERT_TRUE(engine->write(std::move(batch)).ok());
  const uint64_t hash = *engine->state_hash();
  ASSERT_TRUE(seal_and_flush(*engine).ok());
  const std::unique_ptr<Snapshot> snapshot = engine->snapshot();
  // A walk over so many deleted keys asks for their compaction.
  const uint64_t bytes = store->stats().sst_bytes;
  ASSERT_TRUE(comes_true([&] { return engine->iterate(Family::kData, {}, {}), store->stats().sst_bytes < bytes; }));
  EXPECT_EQ(*engine->state_hash(), hash);
}

class Fetches : public Layers {
 protected:
  // Nothing is in memory afterwards.
  Fetches() {
    engine = engine_of(*store);
    Batch batch;
    for (size_t i = 0; i < 100; ++i) batch.put(Family::kData, names.emplace_back(fmt::format("k{}", i)), "old");
    batch.put(Family::kData, names.emplace_back("a large one"), std::string(1_MiB, 'v'));
    names.emplace_back("missing");
    keys.assign(names.begin(), names.end());
    EXPECT_TRUE(engine->write(std::move(batch)).ok());
    engine->seal();
    EXPECT_TRUE(engine->flush().ok());
    engine.reset();
    store.reset();
    store = std::move(RocksStore::open(db, {.block_cache_bytes = kMemory, .env = &disk})).value();
    engine = engine_of(*store);
  }
  // Returns whether the keys had to come from the disk.
  bool fetch(std::span<const std::string_view> wanted) {
    const auto is_done = std::make_shared<std::atomic<bool>>(false);
    if (engine->fetch(wanted, {}, [is_done] { *is_done = true; })) return false;
    EXPECT_TRUE(comes_true([&] { return is_done->load(); }));
    return true;
  }
  std::string value_of(std::string_view key) {
    PinnedValue value;
    return *engine->get(Family::kData, key, value) ? std::string(value.view()) : "none";
  }
  // The change leaves all layers.
  void change_below_layers(Batch&& batch) {
    ASSERT_TRUE(engine->write(std::move(batch)).ok());
    for (uint64_t round = 1; round <= 3; ++round) {
      engine->seal();
      ASSERT_TRUE(engine->flush().ok());
      Batch other;
      other.put(Family::kMeta, "round", std::to_string(round));
      ASSERT_TRUE(engine->write(std::move(other)).ok());
    }
  }

  std::vector<std::string> names;
  std::vector<std::string_view> keys;
  std::unique_ptr<Engine> engine;
};

TEST_F(Fetches, bring_records_and_their_absence_into_memory) {
  const std::string_view small[] = {"k0", "missing"};
  EXPECT_TRUE(fetch(small));
  EXPECT_FALSE(fetch(small));
  EXPECT_TRUE(fetch(keys));
  EXPECT_EQ(value_of("k5") + value_of("missing"), "oldnone");
  EXPECT_EQ(value_of("a large one").size(), 1_MiB);
}

TEST_F(Fetches, hold_a_bounded_part_of_large_values) {
  names.clear();
  Batch batch;
  for (size_t i = 0; i < 200; ++i)
    batch.put(Family::kData, names.emplace_back(fmt::format("l{}", i)), std::string(200_KiB, 'v'));
  change_below_layers(std::move(batch));
  keys.assign(names.begin(), names.end());
  EXPECT_TRUE(fetch(keys));
  const auto is_held = [&](std::string_view key) { return engine->fetch({&key, 1}, {}, [] {}); };
  const auto held = static_cast<size_t>(std::ranges::count_if(keys, is_held));
  EXPECT_GT(held, 0U);
  EXPECT_LE(held * 200_KiB, 16_MiB);
  for (const std::string_view key : keys) EXPECT_EQ(value_of(key).size(), 200_KiB);
}

TEST_F(Fetches, tell_how_large_the_values_in_use_are) {
  Batch batch;
  for (size_t i = 0; i < 100; ++i) batch.put(Family::kData, fmt::format("l{}", i), std::string(20_KiB, 'v'));
  change_below_layers(std::move(batch));
  EXPECT_GT(engine->disk_bytes_per_key(), 16_KiB);
  ASSERT_TRUE(fetch(std::span(keys).first(100)));
  engine->maintain();
  EXPECT_LT(engine->disk_bytes_per_key(), 4_KiB);
}

TEST_F(Fetches, never_bring_back_an_older_state) {
  keys.erase(keys.end() - 2);
  ASSERT_TRUE(fetch(keys));
  ASSERT_EQ(value_of("k1"), "old");
  Batch batch;
  batch.put(Family::kData, "k1", "new");
  batch.erase(Family::kData, "k2");
  batch.put(Family::kData, "missing", "new");
  change_below_layers(std::move(batch));
  EXPECT_EQ(value_of("k1") + value_of("k2") + value_of("missing"), "newnonenew");
  ASSERT_TRUE(fetch(keys));
  ASSERT_TRUE(engine->clear().ok());
  EXPECT_EQ(value_of("k1"), "none");
}

TEST_F(Fetches, end_after_their_rehearsals_which_see_the_layers) {
  Batch batch;
  batch.put(Family::kData, "k1", "new");
  ASSERT_TRUE(engine->write(std::move(batch)).ok());
  std::vector<std::string> seen(2);
  std::vector<Engine::Rehearsal> rehearsals;
  for (size_t i = 0; i < seen.size(); ++i)
    rehearsals.emplace_back(
        [&, i](const Snapshot& state) { EXPECT_TRUE(*state.get(Family::kData, keys[i], seen[i])); });
  const auto is_done = std::make_shared<std::atomic<bool>>(false);
  ASSERT_FALSE(engine->fetch(keys, std::move(rehearsals), [is_done] { *is_done = true; }));
  ASSERT_TRUE(comes_true([&] { return is_done->load(); }));
  EXPECT_EQ(seen[0] + seen[1], "oldnew");
}

TEST_F(Fetches, may_outlive_their_engine) {
  const auto calls = std::make_shared<std::atomic<int>>(0);
  for (int i = 0; i < 50; ++i) {
    std::vector<Engine::Rehearsal> rehearsals;
    rehearsals.emplace_back([](const Snapshot& state) { EXPECT_TRUE(state.all_of(Family::kData)->valid()); });
    engine->fetch(keys, std::move(rehearsals), [calls] { ++*calls; });
  }
  engine.reset();
  const int before = *calls;
  store.reset();
  EXPECT_EQ(*calls, before);
}

}  // namespace
}  // namespace flux::engine::testing
