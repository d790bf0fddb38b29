// Goal: both engines behave like a std::map, on any history, and agree with each other.
#include <map>
#include <set>
#include <thread>

#include "base/portion.h"
#include "base/rng.h"
#include "base/testing/seeds.h"
#include "engine/testing/engine_fixture.h"

namespace flux::engine::testing {
namespace {

using Model = std::map<std::pair<Family, std::string>, std::string>;

uint64_t seeds() { return flux::testing::seeds(20); }

class History {
 public:
  explicit History(uint64_t seed) : rng_(seed), shape_(seed % 3) {}

  std::string key() {
    switch (shape_) {
      case 0: {  // slots of a hash keyspace
        const auto slot = static_cast<uint16_t>(rng_.below(40) * 400);
        return std::string{static_cast<char>(slot >> 8), static_cast<char>(slot & 0xFF)} +
               fmt::format("k{}", rng_.below(30));
      }
      case 1:
        return fmt::format("user:{:05}", rng_.below(3000));  // all in one bucket
      default: {                                             // any bytes, mostly short keys
        std::string out;
        for (uint64_t n = rng_.below(4); n > 0; --n) out.push_back(static_cast<char>(rng_.below(4) * 85));
        return out;
      }
    }
  }
  std::string value() {
    const uint64_t size = rng_.chance(0.02) ? rng_.below(20'000) : rng_.below(120);
    return std::string(size, static_cast<char>('a' + rng_.below(26)));
  }
  Family family() { return rng_.chance(0.7) ? Family::kData : kFamilies[rng_.below(kFamilyCount)]; }

  // Makes a random batch, and applies it to the model.
  Batch batch(Model& model) {
    Batch out;
    for (uint64_t n = rng_.between(1, 20); n > 0; --n) {
      const Family f = family();
      const std::string k = key();
      const uint64_t what = rng_.below(100);
      if (what < 70) {
        const std::string v = value();
        const bool existed = model.contains({f, k});
        out.put(f, k, v, rng_.chance(0.5) ? Existed::kUnknown : existed ? Existed::kYes : Existed::kNo);
        model[{f, k}] = v;
      } else if (what < 97) {
        const bool existed = model.contains({f, k});
        out.erase(f, k, rng_.chance(0.5) ? Existed::kUnknown : existed ? Existed::kYes : Existed::kNo);
        model.erase({f, k});
      } else {
        const std::string high = rng_.chance(0.1) ? "" : key();
        out.erase_range(f, k, high);
        std::erase_if(model, [&](const auto& one) {
          return one.first.first == f && one.first.second >= k && (high.empty() || one.first.second < high);
        });
      }
    }
    return out;
  }

  Rng& rng() { return rng_; }

 private:
  Rng rng_;
  uint64_t shape_;
};

// Compares the records of [low, high) in the model with those of an iterator.
void expect_same(Iterator& it, const Model& model, Family family, const std::string& low, const std::string& high) {
  for (const auto& [id, value] : model) {
    if (id.first != family || id.second < low || (!high.empty() && id.second >= high)) continue;
    ASSERT_TRUE(it.valid()) << "missing " << id.second;
    ASSERT_EQ(it.key(), id.second);
    ASSERT_EQ(it.value(), value);
    it.next();
  }
  ASSERT_FALSE(it.valid()) << "too many: " << it.key();
  ASSERT_TRUE(it.status().ok());
}

void expect_same_backward(Iterator& it, const Model& model, Family family, const std::string& low,
                          const std::string& high) {
  for (auto each = model.rbegin(); each != model.rend(); ++each) {
    if (each->first.first != family || !is_within(each->first.second, low, high)) continue;
    ASSERT_TRUE(it.valid()) << "missing " << each->first.second;
    ASSERT_EQ(it.key(), each->first.second);
    ASSERT_EQ(it.value(), each->second);
    it.next();
  }
  ASSERT_FALSE(it.valid()) << "too many: " << it.key();
}

// These reads leave copies in the layers of RocksDB, which later changes must hide.
void expect_same_lookups(Engine& engine, const Model& model, History& history) {
  std::vector<std::string> keys(history.rng().between(1, 40));
  std::vector<Lookup> lookups(keys.size());
  for (size_t i = 0; i < keys.size(); ++i) {
    lookups[i].family = history.family();
    lookups[i].key = keys[i] = history.key();
  }
  ASSERT_TRUE(engine.multi_get(lookups, SIZE_MAX).ok());
  for (const Lookup& lookup : lookups) {
    const auto expected = model.find({lookup.family, std::string(lookup.key)});
    ASSERT_EQ(lookup.found ? lookup.value.view() : "(none)", expected == model.end() ? "(none)" : expected->second);
  }
  if (history.rng().chance(0.5)) engine.maintain();
}

uint64_t data_count(const Model& model) {
  return static_cast<uint64_t>(
      std::count_if(model.begin(), model.end(), [](const auto& one) { return one.first.first == Family::kData; }));
}

class EngineModelTest : public EngineFixture {};
INSTANTIATE_TEST_SUITE_P(Engines, EngineModelTest, ::testing::Values(Kind::kMemory, Kind::kRocks), kind_name);

TEST_P(EngineModelTest, does_what_a_map_does) {
  for (uint64_t seed = 1; seed <= seeds(); ++seed) {
    SCOPED_TRACE(fmt::format("seed {}", seed));
    History history(seed);
    Rng& rng = history.rng();
    Model model;
    ASSERT_TRUE(engine->clear().ok());
    std::vector<std::pair<std::unique_ptr<Snapshot>, Model>> snapshots;
    for (int step = 0; step < 150; ++step) {
      write(history.batch(model));
      ASSERT_EQ(engine->count(), data_count(model));
      for (int i = 0; i < 5; ++i) {
        const Family family = history.family();
        const std::string key = history.key();
        const auto found = model.find({family, key});
        ASSERT_EQ(get(key, family), found == model.end() ? "(none)" : found->second);
      }
      if (rng.chance(0.2)) {
        const Family family = history.family();
        const std::string low = history.key();
        const std::string high = rng.chance(0.5) ? "" : history.key();
        expect_same(*engine->iterate(family, low, high), model, family, low, high);
        expect_same_backward(*engine->iterate_backward(family, low, high), model, family, low, high);
        if (GetParam() == Kind::kMemory) {
          const auto expected = std::count_if(model.begin(), model.end(), [&](const auto& one) {
            return one.first.first == family && one.first.second >= low && (high.empty() || one.first.second < high);
          });
          ASSERT_EQ(engine->approximate_count(family, low, high), static_cast<uint64_t>(expected));
        }
      }
      if (rng.chance(0.1)) engine->seal();
      if (rng.chance(0.02)) {
        ASSERT_TRUE(engine->flush().ok());
      }
      if (rng.chance(0.3)) expect_same_lookups(*engine, model, history);
      if (rng.chance(0.1)) snapshots.emplace_back(engine->snapshot(), model);
      if (!snapshots.empty() && rng.chance(0.1)) {
        const size_t i = rng.below(snapshots.size());
        for (const Family family : kFamilies) {
          expect_same(*snapshots[i].first->iterate(family, "", ""), snapshots[i].second, family, "", "");
          const std::string key = history.key();
          std::string value;
          const auto expected = snapshots[i].second.find({family, key});
          ASSERT_EQ(*snapshots[i].first->get(family, key, value) ? value : "(none)",
                    expected == snapshots[i].second.end() ? "(none)" : expected->second);
        }
        snapshots.erase(snapshots.begin() + static_cast<ptrdiff_t>(i));
      }
      if (GetParam() == Kind::kRocks && rng.chance(0.02)) {
        snapshots.clear();
        engine.reset();
        engines.open_store();
        engine = engines.make();
      }
      if (rng.chance(0.02)) {
        static_cast<void>(save_snapshot(*engine->snapshot(), fs, "snap", "s", "").value());
        const std::unique_ptr<SnapshotReader> reader = std::move(SnapshotReader::open(fs, "snap/s")).value();
        ASSERT_TRUE(engine->load(*reader).ok());
      }
      if (HasFatalFailure()) return;
    }
  }
  if (GetParam() == Kind::kMemory) {
    ASSERT_TRUE(engine->clear().ok());
    EXPECT_LT(engine->memory_used(), 10'000u) << "something leaks";
  }
}

TEST(MemoryEngine, replaces_the_front_of_a_value_that_nobody_else_sees) {
  const std::unique_ptr<Engine> engine = make_memory_engine({});
  const uint64_t empty_bytes = engine->data_bytes();
  const std::string rest(5'000, 'v');
  PinnedValue value;
  const auto stored = [&] { return engine->get(Family::kData, "k", value).value() ? value.view() : "(none)"; };
  const auto replace = [&](std::string_view front) {
    const std::string before(stored());
    const bool is_done = engine->replace_front(Family::kData, "k", front, stored().substr(before.size() - rest.size()));
    EXPECT_EQ(stored(), is_done ? std::string(front) + rest : before);
    return is_done;
  };
  ASSERT_TRUE(engine->put_now(Family::kData, "k", "old" + rest, Existed::kNo));
  EXPECT_FALSE(engine->replace_front(Family::kData, "k", "new", rest)) << "these bytes are only equal";
  for (const char* const front : {"new", "eight more!", "eight again", "two"}) EXPECT_TRUE(replace(front)) << front;
  for (const char* const front : {"", "four", "sixteen bytes more."}) EXPECT_FALSE(replace(front)) << front;
  {
    const std::unique_ptr<Snapshot> snapshot = engine->snapshot();
    EXPECT_FALSE(replace("new"));
  }
  {
    const auto source = engine->snapshot_to_save(std::make_shared<MemoryMeter>());
    EXPECT_FALSE(replace("new"));
  }
  EXPECT_TRUE(replace("eight more!"));
  Batch batch;
  batch.erase(Family::kData, "k");
  ASSERT_TRUE(engine->write(std::move(batch)).ok());
  EXPECT_EQ(engine->data_bytes(), empty_bytes);
}

// Reads a source to its end, and calls `between` before each record.
Model read_all(const SnapshotSource& source, const std::function<void()>& between) {
  Model found;
  for (const Family family : kFamilies) {
    for (const auto it = source.all_of(family); between(), it->valid(); it->next()) {
      EXPECT_TRUE(found.empty() || found.rbegin()->first < std::pair(family, std::string(it->key())));
      found[{family, std::string(it->key())}] = it->value();
    }
  }
  return found;
}

TEST(SavePoint, has_the_state_of_its_moment_whatever_happens_during_the_pass) {
  const auto kept = std::make_shared<MemoryMeter>();
  for (uint64_t seed = 1; seed <= 6 * seeds(); ++seed) {
    History history(seed);
    Rng& rng = history.rng();
    Model model;
    std::unique_ptr<Engine> engine = make_memory_engine({.hash_seed = seed});
    for (uint64_t left = rng.below(400); left > 0; --left) ASSERT_TRUE(engine->write(history.batch(model)).ok());
    const Model then = model;
    portion_halvings = seed % 2 == 0 ? 10 : 0;
    const std::unique_ptr<SnapshotSource> source = engine->snapshot_to_save(kept);
    const auto disturb = [&] {
      if (engine == nullptr || !rng.chance(0.2)) return;
      const std::string key = history.key(), value = history.value();
      EXPECT_TRUE(engine->write(history.batch(model)).ok());
      EXPECT_TRUE(engine->put_now(Family::kData, key, value, Existed::kUnknown));
      model[{Family::kData, key}] = value;
      if (rng.chance(0.002)) engine->snapshot_to_save(kept);
      if (rng.chance(0.002) && engine->clear().ok()) model.clear();
      if (rng.chance(0.002)) engine.reset();
    };
    for (uint64_t left = rng.below(100); left > 0; --left) disturb();
    EXPECT_TRUE(read_all(*source, disturb) == then) << "seed " << seed;
    portion_halvings = 0;
    EXPECT_EQ(kept->bytes(), 0U);
    EXPECT_TRUE(engine == nullptr || read_all(*engine->snapshot(), [] {}) == model) << "seed " << seed;
  }
}

TEST(SavePoint, is_read_on_another_thread) {
  History history(1);
  Model model;
  const auto kept = std::make_shared<MemoryMeter>();
  const std::unique_ptr<Engine> engine = make_memory_engine({});
  for (int round = 0; round < 20; ++round) {
    const Model then = model;
    std::thread saver([&, source = engine->snapshot_to_save(kept)] {
      EXPECT_TRUE(read_all(*source, std::this_thread::yield) == then);
    });
    for (int i = 0; i < 100; ++i) EXPECT_TRUE(engine->write(history.batch(model)).ok());
    saver.join();
  }
}

TEST(SavePoint, costs_memory_only_for_the_keys_that_change) {
  constexpr int kKeys = 100'000;
  const auto kept = std::make_shared<MemoryMeter>();
  const std::unique_ptr<Engine> engine = make_memory_engine({});
  const auto put_each = [&](int step, char letter) {
    for (int i = 0; i < kKeys; i += step)
      engine->put_now(Family::kData, std::to_string(i), std::string(200, letter), Existed::kUnknown);
  };
  put_each(1, 'a');
  const uint64_t before = engine->memory_used();
  std::unique_ptr<SnapshotSource> source = engine->snapshot_to_save(kept);
  Batch erasing;
  erasing.erase_range(Family::kData, "8", "9");
  ASSERT_TRUE(engine->write(std::move(erasing)).ok());
  put_each(50, 'b');
  EXPECT_GT(kept->bytes(), kKeys / 50 * 200U);
  EXPECT_LT(engine->memory_used() + kept->bytes(), before + before / 20);
  source.reset();
  put_each(1, 'c');
  EXPECT_EQ(kept->bytes(), 0U);
}

TEST(SavePoint, a_replaced_value_counts_while_the_pass_holds_it) {
  const auto kept = std::make_shared<MemoryMeter>();
  const std::unique_ptr<Engine> engine = make_memory_engine({});
  const auto put = [&](std::string_view key, char letter) {
    Batch batch;
    batch.put(Family::kData, key, std::string(4_MiB, letter));
    ASSERT_TRUE(engine->write(std::move(batch)).ok());
  };
  put("key", 'a');
  const std::unique_ptr<SnapshotSource> source = engine->snapshot_to_save(kept);
  const std::unique_ptr<Iterator> pass = source->all_of(Family::kData);
  for (const char letter : {'b', 'c'}) put("key", letter), put("kept by nobody", letter);
  EXPECT_EQ(kept->bytes() / 1_MiB, 4U);
  EXPECT_EQ(pass->value().front(), 'a');
  pass->next();
  EXPECT_FALSE(pass->valid());
  EXPECT_EQ(kept->bytes(), 0U);
}

// S10: the same history gives the same state, with every engine and every seed.
TEST(EnginesAgree, S10_engines_agree) {
  Engines memory(Kind::kMemory);
  Engines rocks(Kind::kRocks);
  for (uint64_t seed = 1; seed <= 6; ++seed) {
    History history(seed);
    Model model;
    const std::unique_ptr<Engine> a = make_memory_engine({.hash_seed = seed});
    const std::unique_ptr<Engine> b = make_memory_engine({.hash_seed = seed + 1000});
    const std::unique_ptr<Engine> c = rocks.make(seed);
    std::set<uint64_t> hashes;
    for (int step = 0; step < 60; ++step) {
      const Batch batch = history.batch(model);
      for (Engine* engine : {a.get(), b.get(), c.get()}) {
        Batch copy = batch;
        ASSERT_TRUE(engine->write(std::move(copy)).ok());
      }
      const uint64_t hash = a->state_hash().value();
      EXPECT_EQ(b->state_hash().value(), hash);
      EXPECT_EQ(c->state_hash().value(), hash);
      EXPECT_EQ(a->count(), c->count());
      hashes.insert(hash);
    }
    EXPECT_GT(hashes.size(), 50u) << "different states have different hashes";
  }
}

// The hash depends on every part of a record.
TEST(EnginesAgree, the_sum_tells_family_key_and_value_apart) {
  std::set<uint64_t> hashes;
  const auto sum = [&](Family family, const char* key, const char* value) {
    const std::unique_ptr<Engine> engine = make_memory_engine({});
    Batch batch;
    batch.put(family, key, value);
    EXPECT_TRUE(engine->write(std::move(batch)).ok());
    hashes.insert(engine->state_hash().value());
  };
  sum(Family::kData, "a", "b"), sum(Family::kMeta, "a", "b"), sum(Family::kData, "ab", ""),
      sum(Family::kData, "", "ab");
  sum(Family::kData, "b", "a"), sum(Family::kData, "a", "c");
  EXPECT_EQ(hashes.size(), 6u);
}

}  // namespace
}  // namespace flux::engine::testing
