#include "engine/memory/table_iterator.h"

#include <algorithm>

namespace flux::engine {
namespace {

// The order of a smaller leaf is not worth its memory.
constexpr size_t kOrderedRecordsMin = 8;
constexpr size_t kPrefetchedRecords = 8;

// A walk is a chain of cache misses: bucket, leaf, slots, records. Each call takes one of these steps for each of four
// later buckets, so that their misses overlap.
void prefetch_after(const Root& root, uint32_t number) {
  constexpr uint32_t kDistance = 3;
  if (number + 4 * kDistance >= kBucketCount) return;
  if (const Bucket* const bucket = root.bucket(number + 4 * kDistance)) __builtin_prefetch(bucket);
  if (const Bucket* const bucket = root.bucket(number + 3 * kDistance)) __builtin_prefetch(bucket->leaf(0).get());
  if (const Bucket* const bucket = root.bucket(number + 2 * kDistance)) bucket->leaf(0)->prefetch_slots();
  if (const Bucket* const bucket = root.bucket(number + kDistance)) bucket->leaf(0)->prefetch_records();
}

bool after(const Leaf::Record& a, const Leaf::Record& b) { return a.key > b.key; }

}  // namespace

void TableWalk::seek(std::string_view key) {
  heap_.clear();
  ordered_ = {};
  bucket_ = bucket_number(key);
  leaf_ = 0;
  if (const Bucket* const bucket = root_->bucket(bucket_)) {
    leaf_ = bucket->leaf_of(key);
    load(key);
  }
  settle();
}

void TableWalk::next() {
  if (ordered_.empty()) {
    std::pop_heap(heap_.begin(), heap_.end(), after);
    heap_.pop_back();
  } else {
    ordered_ = ordered_.subspan(1);
    if (ordered_.size() > kPrefetchedRecords) ordered_leaf_->prefetch_record_of(ordered_[kPrefetchedRecords]);
  }
  settle();
}

void TableWalk::settle() {
  if (!valid()) load_next_leaf();
  if (valid()) record_ = ordered_.empty() ? heap_.front() : ordered_leaf_->record_of(ordered_.front());
}

// Loads the records of the current leaf, from `from` on. REQUIRES: !valid().
void TableWalk::load(std::string_view from) {
  const Leaf& leaf = *root_->bucket(bucket_)->leaf(leaf_);
  if (thread_ == Thread::kWriter && leaf.count() >= kOrderedRecordsMin) {
    ordered_leaf_ = &leaf;
    ordered_ = leaf.order();
    if (!from.empty()) ordered_ = ordered_.subspan(leaf.rank_of(from));
    return;
  }
  leaf.append_records(heap_);
  if (!from.empty()) std::erase_if(heap_, [&](const Leaf::Record& record) { return record.key < from; });
  std::make_heap(heap_.begin(), heap_.end(), after);
}

void TableWalk::load_next_leaf() {
  const Bucket* bucket = bucket_ < kBucketCount ? root_->bucket(bucket_) : nullptr;
  if (bucket != nullptr && leaf_ + 1 < bucket->size()) {
    leaf_ += 1;
    load("");
    return;
  }
  leaf_ = 0;
  for (bucket_ += 1; bucket_ < kBucketCount; ++bucket_) {
    if (!root_->pages[bucket_ >> 8]) {
      bucket_ |= 0xFF;
    } else if (root_->bucket(bucket_) != nullptr) {
      prefetch_after(*root_, bucket_);
      load("");
      return;
    }
  }
}

}  // namespace flux::engine
