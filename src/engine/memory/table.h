// One family in memory: ordered keys in many small hash tables.
//
//   root -> 256 pages -> 256 buckets each: by the first two bytes of the key (default keyspace: the slot)
//   bucket -> leaves in key order, normally one; a full leaf splits in two
//
// Reads and writes of one key use the hash table of one leaf. Iterators go through the leaves in order, and sort one
// leaf at a time. No structure ever has to grow as a whole. All nodes are copy-on-write, so a copy of the root is a
// snapshot.
#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "engine/memory/cow.h"
#include "engine/memory/leaf.h"

namespace flux::engine {

// Leaves in key order: at least one, and normally exactly one.
class Bucket final : public CowNode {
 public:
  // Takes ownership of the leaf.
  Bucket(MemoryMeter& meter, Leaf* first) : first_(first), metered_(meter, sizeof(Bucket)) {}

  size_t size() const { return 1 + more_.size(); }
  const Cow<Leaf>& leaf(size_t i) const { return i == 0 ? first_ : more_[i - 1].leaf; }
  Leaf& mutate(size_t i) { return (i == 0 ? first_ : more_[i - 1].leaf).mutate(); }
  // The lower bound of the keys in leaf i. Empty for the first leaf.
  std::string_view low(size_t i) const { return i == 0 ? std::string_view() : std::string_view(more_[i - 1].low); }
  // The leaf that the key belongs to.
  size_t leaf_of(std::string_view key) const { return more_.empty() ? 0 : search(key); }

  // Adds a leaf after leaf i.
  void insert_after(size_t i, std::string low, Leaf* leaf);
  // Removes `count` leaves from leaf i on. REQUIRES: another one is left.
  void remove(size_t i, size_t count = 1);

 private:
  struct Branch {
    // The first bytes of `low` as a number. They have the keyspace and the slot of a key, or a deadline, so they
    // decide most comparisons.
    uint64_t prefix = 0;
    Cow<Leaf> leaf;
    std::string low;
  };
  size_t search(std::string_view key) const;

  Cow<Leaf> first_;
  std::vector<Branch> more_;  // ascending
  Metered metered_;
};

struct Page final : public CowNode {
  explicit Page(MemoryMeter& meter) : metered(meter, sizeof(Page)) {}

  std::array<Cow<Bucket>, 256> buckets;
  Metered metered;
};

struct Root final : public CowNode {
  std::array<Cow<Page>, 256> pages;
  uint64_t count = 0;

  const Bucket* bucket(uint32_t number) const {
    const Cow<Page>& page = pages[number >> 8];
    return page ? page->buckets[number & 0xFF].get() : nullptr;
  }
  void prefetch_bucket(uint32_t number) const {
    const Cow<Page>& page = pages[number >> 8];
    if (page) __builtin_prefetch(&page->buckets[number & 0xFF]);
  }
};

// The bucket that a key belongs to. Larger keys have larger numbers.
inline uint32_t bucket_number(std::string_view key) {
  const auto byte = [&](size_t i) { return i < key.size() ? uint32_t{static_cast<unsigned char>(key[i])} : 0; };
  return byte(0) << 8 | byte(1);
}
inline constexpr uint32_t kBucketCount = 1 << 16;

// Finds a key below a root, which may belong to a table or to a snapshot.
bool find(const Root& root, uint64_t seed, std::string_view key, std::string_view& value);

// One of several searches that run together.
struct Probe {
  const Root* root = nullptr;
  std::string_view key;
  bool found = false;
  std::string_view value;
  // The progress of the search.
  uint64_t hash = 0;
  const Bucket* bucket = nullptr;
  const Leaf* leaf = nullptr;
};
// Run all searches together, one step at a time, so that their cache misses overlap. approach_all() stops before the
// records are read; find_all() reads them.
void approach_all(uint64_t seed, std::span<Probe> probes);
void find_all(uint64_t seed, std::span<Probe> probes);

struct RangeSize {
  uint64_t count = 0;
  uint64_t bytes = 0;
};
// Exact. Reads the leaves at both ends of the range, and uses the counts of those between.
RangeSize range_size(const Root& root, std::string_view low, std::string_view high);

// Owned by one thread. Other threads may read the roots that root() returns.
class Table {
 public:
  Table(uint64_t seed, MemoryMeter& meter) : seed_(seed), meter_(&meter), root_(new Root) {}

  const Cow<Root>& root() const { return root_; }
  uint64_t count() const { return root_->count; }
  // The sum of Leaf::data_bytes(). The first call visits all leaves, so that put() need not count before anybody asks.
  uint64_t data_bytes() const;

  bool get(std::string_view key, std::string_view& value) const { return find(*root_, seed_, key, value); }
  // Both return whether the key existed before.
  bool put(std::string_view key, std::string_view value);
  bool erase(std::string_view key);
  // See Engine::replace_front().
  bool replace_front(std::string_view key, std::string_view front, std::string_view rest);
  // Adds the leaves that it removes as a whole to `dropped`.
  void erase_range(std::string_view low, std::string_view high, std::vector<Cow<Leaf>>& dropped);

 private:
  friend class TableLoader;
  // The place of a bucket, which may be empty.
  Cow<Bucket>& bucket_place(uint32_t number);
  // Adds a leaf, and takes ownership of it. `low` is its first key. REQUIRES: all its keys come after all other keys,
  // and belong to the same bucket.
  void append(std::string_view low, Leaf* leaf);
  void erase_from_bucket(uint32_t number, std::string_view low, std::string_view high, std::vector<Cow<Leaf>>& dropped);
  void erase_from_leaf(Bucket& bucket, size_t i, std::string_view low, std::string_view high);
  void drop_leaves(uint32_t number, Bucket& bucket, size_t i, size_t count);
  Leaf::Put put_and_count(Leaf& leaf, uint64_t hash, std::string_view key, std::string_view value);
  void make_room(Bucket& bucket, size_t i, std::string_view key);

  uint64_t seed_;
  MemoryMeter* meter_;
  Cow<Root> root_;
  mutable bool counts_bytes_ = false;
  mutable uint64_t data_bytes_ = 0;  // valid if counts_bytes_
};

// Fills an empty table with records in the order of their keys. Each leaf gets only the memory that it needs.
class TableLoader {
 public:
  explicit TableLoader(Table& table) : table_(&table), leaf_(*table.meter_) {}

  // REQUIRES: the key comes after those before.
  void add(std::string_view key, std::string_view value);
  // Call it after the last record.
  void finish();

 private:
  Table* table_;
  Leaf leaf_;  // collects the records of the next leaf
  std::string low_;
};

}  // namespace flux::engine
