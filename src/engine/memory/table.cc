#include "engine/memory/table.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/codec.h"
#include "engine/family.h"
#include "engine/hash.h"

namespace flux::engine {
namespace {

// True if all keys that leaf `i` may contain are in [low, high).
bool covered(const Bucket& bucket, size_t i, uint32_t number, std::string_view low, std::string_view high) {
  const bool low_fits = bucket_number(low) < number || low.empty() || (i > 0 && bucket.low(i) >= low);
  const bool high_fits =
      high.empty() || bucket_number(high) > number || (i + 1 < bucket.size() && bucket.low(i + 1) <= high);
  return low_fits && high_fits;
}

// True if no key that leaf `i` may contain is in [low, high).
bool apart(const Bucket& bucket, size_t i, std::string_view low, std::string_view high) {
  const bool is_below = i + 1 < bucket.size() && bucket.low(i + 1) <= low;
  const bool is_above = i > 0 && !high.empty() && high <= bucket.low(i);
  return is_below || is_above;
}

// Calls `visit` with the number of each bucket that exists and may hold keys of [low, high).
template <typename Visit>
void for_each_bucket(const Root& root, std::string_view low, std::string_view high, Visit visit) {
  const uint32_t last = high.empty() ? kBucketCount - 1 : bucket_number(high);
  for (uint32_t number = bucket_number(low); number <= last; ++number) {
    if (!root.pages[number >> 8]) {
      number |= 0xFF;  // on to the next page
      continue;
    }
    if (root.bucket(number) != nullptr) visit(number);
  }
}

// A larger key never has a smaller prefix.
uint64_t prefix_of(std::string_view key) {
  uint64_t bytes = 0;
  if (key.size() >= sizeof(bytes)) return __builtin_bswap64(get_fixed_at<uint64_t>(key.data()));
  key.copy(reinterpret_cast<char*>(&bytes), sizeof(bytes));
  return __builtin_bswap64(bytes);
}

}  // namespace

size_t Bucket::search(std::string_view key) const {
  const uint64_t prefix = prefix_of(key);
  // Without branches: the processor could not predict them.
  const Branch* last = more_.data();
  for (size_t count = more_.size(); count > 1; count -= count / 2)
    last += last[count / 2].prefix <= prefix ? count / 2 : 0;
  if (last->prefix != prefix) return static_cast<size_t>(last - more_.data()) + (last->prefix < prefix ? 1 : 0);
  const auto is_not_after = [&](const Branch& branch) { return branch.prefix < prefix || branch.low <= key; };
  return static_cast<size_t>(std::partition_point(more_.data(), last + 1, is_not_after) - more_.data());
}

void Bucket::insert_after(size_t i, std::string low, Leaf* leaf) {
  more_.insert(more_.begin() + static_cast<ptrdiff_t>(i),
               Branch{.prefix = prefix_of(low), .leaf = Cow<Leaf>(leaf), .low = std::move(low)});
}

void Bucket::remove(size_t i, size_t count) {
  FLUX_CHECK(size() > count);
  if (i == 0) {
    first_ = std::move(more_[count - 1].leaf);
    i = 1;
  }
  const auto first = more_.begin() + static_cast<ptrdiff_t>(i) - 1;
  more_.erase(first, first + static_cast<ptrdiff_t>(count));
}

bool find(const Root& root, uint64_t seed, std::string_view key, std::string_view& value) {
  const Bucket* const bucket = root.bucket(bucket_number(key));
  if (bucket == nullptr) return false;
  return bucket->leaf(bucket->leaf_of(key))->find(hash_bytes(seed, key), key, value);
}

void approach_all(uint64_t seed, std::span<Probe> probes) {
  for (Probe& probe : probes) {
    probe.hash = hash_bytes(seed, probe.key);
    probe.root->prefetch_bucket(bucket_number(probe.key));
  }
  for (Probe& probe : probes) {
    probe.bucket = probe.root->bucket(bucket_number(probe.key));
    __builtin_prefetch(probe.bucket);
  }
  for (Probe& probe : probes) {
    if (probe.bucket == nullptr) continue;
    probe.leaf = probe.bucket->leaf(probe.bucket->leaf_of(probe.key)).get();
    __builtin_prefetch(probe.leaf);
  }
  for (const Probe& probe : probes) {
    if (probe.leaf != nullptr) probe.leaf->prefetch_slot(probe.hash);
  }
  for (const Probe& probe : probes) {
    if (probe.leaf != nullptr) probe.leaf->prefetch(probe.hash);
  }
}

void find_all(uint64_t seed, std::span<Probe> probes) {
  approach_all(seed, probes);
  for (Probe& probe : probes) {
    probe.found = probe.leaf != nullptr && probe.leaf->find(probe.hash, probe.key, probe.value);
  }
}

RangeSize range_size(const Root& root, std::string_view low, std::string_view high) {
  RangeSize size;
  if (!high.empty() && high <= low) return size;
  for_each_bucket(root, low, high, [&](uint32_t number) {
    const Bucket& bucket = *root.bucket(number);
    for (size_t i = 0; i < bucket.size(); ++i) {
      const Leaf& leaf = *bucket.leaf(i);
      if (apart(bucket, i, low, high)) continue;
      if (covered(bucket, i, number, low, high)) {
        size.count += leaf.count();
        size.bytes += leaf.content_bytes();
        continue;
      }
      for (const Leaf::Record& record : leaf.records()) {
        if (!is_within(record.key, low, high)) continue;
        size.count += 1;
        size.bytes += record.key.size() + record.value.size();
      }
    }
  });
  return size;
}

uint64_t Table::data_bytes() const {
  if (std::exchange(counts_bytes_, true)) return data_bytes_;
  data_bytes_ = 0;
  for_each_bucket(*root_, {}, {}, [this](uint32_t number) {
    const Bucket& bucket = *root_->bucket(number);
    for (size_t i = 0; i < bucket.size(); ++i) data_bytes_ += bucket.leaf(i)->data_bytes();
  });
  return data_bytes_;
}

[[gnu::noinline]] Leaf::Put Table::put_and_count(Leaf& leaf, uint64_t hash, std::string_view key,
                                                 std::string_view value) {
  data_bytes_ -= leaf.data_bytes();
  const Leaf::Put put = leaf.put(hash, key, value);
  data_bytes_ += leaf.data_bytes();
  return put;
}

bool Table::put(std::string_view key, std::string_view value) {
  Cow<Bucket>& bucket = bucket_place(bucket_number(key));
  if (!bucket) bucket = Cow<Bucket>(new Bucket(*meter_, new Leaf(*meter_)));
  Bucket& changed = bucket.mutate();
  const uint64_t hash = hash_bytes(seed_, key);
  for (;;) {
    const size_t i = changed.leaf_of(key);
    Leaf& leaf = changed.mutate(i);
    const Leaf::Put put = counts_bytes_ ? put_and_count(leaf, hash, key, value) : leaf.put(hash, key, value);
    if (put == Leaf::Put::kFull) {
      make_room(changed, i, key);
      continue;
    }
    if (put == Leaf::Put::kReplaced) return true;
    root_.mutate().count += 1;
    return false;
  }
}

bool Table::replace_front(std::string_view key, std::string_view front, std::string_view rest) {
  const uint32_t number = bucket_number(key);
  if (root_->bucket(number) == nullptr) return false;
  Bucket& bucket = bucket_place(number).mutate();
  Leaf& leaf = bucket.mutate(bucket.leaf_of(key));
  const uint64_t before = leaf.data_bytes();
  if (!leaf.replace_front(hash_bytes(seed_, key), key, front, rest)) return false;
  data_bytes_ += leaf.data_bytes() - before;
  return true;
}

// Splits a full leaf. If the key is larger than all others, starts a new leaf instead, so that ascending keys leave
// full leaves.
void Table::make_room(Bucket& bucket, size_t i, std::string_view key) {
  Leaf& leaf = bucket.mutate(i);
  const bool at_end = i + 1 == bucket.size() && key > leaf.largest_key();
  Leaf* const upper = at_end ? new Leaf(*meter_) : leaf.split();
  bucket.insert_after(i, at_end ? std::string(key) : upper->smallest_key(), upper);
}

void Table::append(std::string_view low, Leaf* leaf) {
  root_.mutate().count += leaf->count();
  data_bytes_ += leaf->data_bytes();
  Cow<Bucket>& bucket = bucket_place(bucket_number(low));
  if (bucket) {
    bucket.mutate().insert_after(bucket->size() - 1, std::string(low), leaf);
  } else {
    bucket = Cow<Bucket>(new Bucket(*meter_, leaf));
  }
}

void TableLoader::add(std::string_view key, std::string_view value) {
  if (!leaf_.empty() && bucket_number(key) != bucket_number(low_)) finish();
  const uint64_t hash = hash_bytes(table_->seed_, key);
  if (leaf_.put(hash, key, value) == Leaf::Put::kFull) {
    finish();
    FLUX_CHECK(leaf_.put(hash, key, value) == Leaf::Put::kInserted);
  }
  if (leaf_.count() == 1) low_ = key;
}

void TableLoader::finish() {
  if (!leaf_.empty()) table_->append(low_, leaf_.pack());
}

bool Table::erase(std::string_view key) {
  std::string_view value;
  if (!find(*root_, seed_, key, value)) return false;  // avoids copies if there is nothing to erase
  const uint32_t number = bucket_number(key);
  Bucket& bucket = bucket_place(number).mutate();
  const size_t i = bucket.leaf_of(key);
  Leaf& leaf = bucket.mutate(i);
  data_bytes_ -= leaf.data_bytes();
  FLUX_CHECK(leaf.erase(hash_bytes(seed_, key), key));
  data_bytes_ += leaf.data_bytes();
  root_.mutate().count -= 1;
  if (leaf.empty()) drop_leaves(number, bucket, i, 1);
  return true;
}

void Table::drop_leaves(uint32_t number, Bucket& bucket, size_t i, size_t count) {
  if (bucket.size() > count) return bucket.remove(i, count);
  root_.mutate().pages[number >> 8].mutate().buckets[number & 0xFF] = Cow<Bucket>();
}

void Table::erase_range(std::string_view low, std::string_view high, std::vector<Cow<Leaf>>& dropped) {
  if (!high.empty() && high <= low) return;
  std::vector<uint32_t> numbers;
  for_each_bucket(*root_, low, high, [&](uint32_t number) { numbers.push_back(number); });
  for (const uint32_t number : numbers) erase_from_bucket(number, low, high, dropped);
}

// Only the first and the last leaf of the range may keep records, so the leaves that go are neighbours.
void Table::erase_from_bucket(uint32_t number, std::string_view low, std::string_view high,
                              std::vector<Cow<Leaf>>& dropped) {
  Bucket& bucket = bucket_place(number).mutate();
  size_t end = 0, count = 0;
  for (size_t i = bucket.leaf_of(low); i < bucket.size() && !apart(bucket, i, low, high); ++i) {
    if (!covered(bucket, i, number, low, high)) {
      erase_from_leaf(bucket, i, low, high);
      if (!bucket.leaf(i)->empty()) continue;
    }
    root_.mutate().count -= bucket.leaf(i)->count();
    data_bytes_ -= bucket.leaf(i)->data_bytes();
    dropped.push_back(bucket.leaf(i));
    end = i + 1;
    ++count;
  }
  if (count > 0) drop_leaves(number, bucket, end - count, count);
}

void Table::erase_from_leaf(Bucket& bucket, size_t i, std::string_view low, std::string_view high) {
  std::vector<std::string> keys;
  for (const Leaf::Record& record : bucket.leaf(i)->records()) {
    if (is_within(record.key, low, high)) keys.emplace_back(record.key);
  }
  if (keys.empty()) return;
  Leaf& leaf = bucket.mutate(i);
  data_bytes_ -= leaf.data_bytes();
  for (const std::string& key : keys) leaf.erase(hash_bytes(seed_, key), key);
  data_bytes_ += leaf.data_bytes();
  root_.mutate().count -= keys.size();
}

Cow<Bucket>& Table::bucket_place(uint32_t number) {
  Cow<Page>& page = root_.mutate().pages[number >> 8];
  if (!page) page = Cow<Page>(new Page(*meter_));
  return page.mutate().buckets[number & 0xFF];
}

}  // namespace flux::engine
