// Goal: a leaf behaves like a map, however it is filled, emptied, split and copied.
#include "engine/memory/leaf.h"

#include <gtest/gtest.h>

#include <map>
#include <memory>

#include "base/rng.h"
#include "engine/hash.h"

namespace flux::engine {
namespace {

using Map = std::map<std::string, std::string>;

Map contents(const Leaf& leaf) {
  Map out;
  for (const Leaf::Record& record : leaf.records()) out[std::string(record.key)] = record.value;
  return out;
}

uint64_t hash_of(std::string_view key) { return hash_bytes(1, key); }

TEST(Hash, loads_each_number_of_bytes_as_memcpy_does) {
  const char* const bytes = "\x81\x02\xF3\x04\x95\x06\x07\xE8";
  for (size_t size = 0; size <= 8; ++size) {
    uint64_t copied = 0;
    std::memcpy(&copied, bytes, size);
    EXPECT_EQ(load_bytes(bytes, size), copied) << size;
  }
}

TEST(Leaf, random_operations) {
  for (uint64_t seed = 1; seed <= 30; ++seed) {
    MemoryMeter meter;
    {
      Rng rng(seed);
      Cow<Leaf> leaf(new Leaf(meter));
      Map model;
      const uint64_t keys = rng.between(1, 1500);
      for (int step = 0; step < 6000; ++step) {
        const std::string key = fmt::format("{}", rng.below(keys));
        if (rng.chance(0.6)) {
          const std::string value(rng.chance(0.05) ? rng.below(3000) : rng.below(60),
                                  static_cast<char>('a' + rng.below(26)));
          const Leaf::Put put = leaf.mutate().put(hash_of(key), key, value);
          if (put == Leaf::Put::kFull) {
            const Map before = contents(*leaf);
            ASSERT_EQ(before, model);
            Cow<Leaf> upper(leaf.mutate().split());
            ASSERT_LT(contents(*leaf).rbegin()->first, contents(*upper).begin()->first);
            ASSERT_EQ(upper->smallest_key(), contents(*upper).begin()->first);
            ASSERT_EQ(leaf->largest_key(), contents(*leaf).rbegin()->first);
            Map both = contents(*leaf);
            both.merge(contents(*upper));
            ASSERT_EQ(both, before);
            if (rng.chance(0.5)) std::swap(leaf, upper);
            model = contents(*leaf);
          } else {
            ASSERT_EQ(put == Leaf::Put::kReplaced, model.contains(key));
            model[key] = value;
          }
        } else {
          ASSERT_EQ(leaf.mutate().erase(hash_of(key), key), model.erase(key) == 1);
        }
        std::string_view value;
        const std::string wanted = fmt::format("{}", rng.below(keys));
        ASSERT_EQ(leaf->find(hash_of(wanted), wanted, value), model.contains(wanted));
        if (model.contains(wanted)) {
          ASSERT_EQ(value, model[wanted]);
        }
        if (step % 500 == 0) {
          const Cow<Leaf> copy = leaf;
          leaf.mutate().put(hash_of("new"), "new", "x");
          ASSERT_EQ(contents(*copy), model);
          leaf = copy;
        }
      }
      ASSERT_EQ(contents(*leaf), model);
      size_t bytes = 0;
      for (const auto& [key, value] : model) bytes += key.size() + value.size();
      ASSERT_EQ(leaf->content_bytes(), bytes);
    }
    ASSERT_EQ(meter.bytes(), 0u);
  }
}

// The upper half of the keys has nearly all bytes, so it fills a leaf of its own when the leaf is split.
TEST(Leaf, values_whose_size_depends_on_the_key) {
  for (uint64_t seed = 1; seed <= 20; ++seed) {
    MemoryMeter meter;
    Rng rng(seed);
    Leaf leaf(meter);
    Map model;
    const auto put = [&](int i) {
      const bool large = i >= 510;
      const std::string key = fmt::format("{}{:05}", large ? "user:" : "flag:", i);
      const std::string value(large ? rng.between(440, 512) : rng.between(10, 20), static_cast<char>('a' + i % 26));
      const Leaf::Put done = leaf.put(hash_of(key), key, value);
      if (done != Leaf::Put::kFull) model[key] = value;
      return done;
    };
    int i = 0;
    while (put(i) != Leaf::Put::kFull) i = i == 1'200 ? 0 : i + 1;
    const std::unique_ptr<Leaf> upper(leaf.split());
    Map halves[2];
    for (const auto& [key, value] : model) halves[key >= upper->smallest_key() ? 1 : 0][key] = value;
    ASSERT_EQ(contents(leaf), halves[0]);
    ASSERT_EQ(contents(*upper), halves[1]);
    // Fills the larger half up to its last byte.
    for (int next = 2'000;; ++next) {
      const std::string key = fmt::format("user:{:05}", next);
      const std::string value(rng.between(0, 512), 'v');
      if (upper->put(hash_of(key), key, value) == Leaf::Put::kFull) break;
      halves[1][key] = value;
      std::string_view found;
      ASSERT_TRUE(upper->find(hash_of(key), key, found)) << seed << " " << next;
    }
    ASSERT_EQ(contents(*upper), halves[1]);
  }
}

// All keys have the same hash, and so the same home slot. This is slower, but must still work.
TEST(Leaf, the_order_follows_every_change) {
  MemoryMeter meter;
  for (uint64_t seed = 1; seed <= 20; ++seed) {
    Rng rng(seed);
    Leaf leaf(meter);
    Map model;
    for (int step = 0; step < 3000; ++step) {
      const std::string key = std::to_string(rng.below(200)), value(rng.below(rng.chance(0.1) ? 900 : 9), 'v');
      if (rng.chance(0.7)) {
        leaf.put(hash_of(key), key, model[key] = value);
      } else {
        leaf.erase(hash_of(key), key), model.erase(key);
      }
      if (rng.below(seed * seed) != 0) continue;
      ASSERT_EQ(leaf.order().size(), model.size());
      ASSERT_EQ(leaf.rank_of(key), static_cast<size_t>(std::distance(model.begin(), model.lower_bound(key))));
      auto next = model.begin();
      for (const uint16_t each : leaf.order()) {
        ASSERT_EQ(leaf.record_of(each).key, next->first);
        ASSERT_EQ(leaf.record_of(each).value, next++->second);
      }
    }
  }
  EXPECT_EQ(meter.bytes(), 0U);
}

TEST(Leaf, colliding_keys) {
  MemoryMeter meter;
  Leaf leaf(meter);
  for (int i = 0; i < 300; ++i) ASSERT_EQ(leaf.put(0, fmt::format("{}", i), "v"), Leaf::Put::kInserted);
  for (int i = 0; i < 300; i += 2) ASSERT_TRUE(leaf.erase(0, fmt::format("{}", i)));
  std::string_view value;
  for (int i = 0; i < 300; ++i) ASSERT_EQ(leaf.find(0, fmt::format("{}", i), value), i % 2 == 1);
}

TEST(Leaf, keys_of_the_largest_size) {
  MemoryMeter meter;
  Leaf leaf(meter);
  int inserted = 0;
  for (; leaf.put(hash_of(fmt::format("{}", inserted)),
                  fmt::format("{}", inserted) + std::string(kKeyBytesMax - 1, 'k'), "v") == Leaf::Put::kInserted;) {
    ++inserted;
  }
  EXPECT_GE(inserted, 3);
}

TEST(Leaf, packed_records_take_no_more_than_they_need) {
  MemoryMeter meter;
  Leaf leaf(meter);
  for (const int count : {1, 700, 60}) {
    for (int i = 0; i < count; ++i) {
      leaf.put(hash_of(fmt::format("{}", i)), fmt::format("{}", i), std::string(i == 7 ? 5'000 : 100, 'v'));
    }
    const Map before = contents(leaf);
    const uint64_t others = meter.bytes();
    const std::unique_ptr<Leaf> packed(leaf.pack());
    EXPECT_TRUE(leaf.empty());
    EXPECT_EQ(contents(*packed), before);
    EXPECT_LT(meter.bytes() - others, packed->content_bytes() * 5 / 4 + 200);
    std::string_view value;
    for (int i = 0; i < count; ++i)
      ASSERT_TRUE(packed->find(hash_of(fmt::format("{}", i)), fmt::format("{}", i), value));
    EXPECT_EQ(packed->put(hash_of("new"), "new", "v"), Leaf::Put::kInserted);
  }
}

TEST(Leaf, space_that_was_erased_is_given_back) {
  MemoryMeter meter;
  Leaf leaf(meter);
  for (int i = 0; i < 1000; ++i) leaf.put(hash_of(fmt::format("{}", i)), fmt::format("{}", i), std::string(200, 'v'));
  const uint64_t full = meter.bytes();
  for (int i = 0; i < 990; ++i) leaf.erase(hash_of(fmt::format("{}", i)), fmt::format("{}", i));
  EXPECT_LT(meter.bytes(), full / 10);
}

}  // namespace
}  // namespace flux::engine
