#include "engine/rocksdb/rocks_iterator.h"

#include <rocksdb/perf_context.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "engine/rocksdb/old_rocks.h"
#include "engine/rocksdb/rocks_keys.h"
#include "engine/rocksdb/rocks_slice.h"
#include "engine/rocksdb/rocks_status.h"

namespace flux::engine {
namespace {

// Counts for this thread.
uint64_t deleted_keys_skipped() { return rocksdb::get_perf_context()->internal_delete_skipped_count; }

class RocksIterator final : public Iterator {
 public:
  RocksIterator(rocksdb::DB& db, const rocksdb::Snapshot& snapshot, std::string start, std::string end,
                Direction direction, Compactor* compactor, DiskWaits* waits, Family family)
      : compactor_(compactor),
        waits_(waits),
        family_(family),
        is_backward_(direction == Direction::kBackward),
        start_(std::move(start)),
        start_slice_(start_),
        end_(std::move(end)),
        end_slice_(end_) {
    rocksdb::ReadOptions options;
    options.snapshot = &snapshot;
    options.fill_cache = compactor != nullptr;
    options.iterate_lower_bound = &start_slice_;
    options.iterate_upper_bound = &end_slice_;
    it_ =
        kIsOldRocks ? new_checking_iterator(db, options) : std::unique_ptr<rocksdb::Iterator>(db.NewIterator(options));
    const uint64_t deleted = deleted_keys_skipped();
    is_backward_ ? it_->SeekToLast() : it_->SeekToFirst();
    skipped_ = deleted_keys_skipped() - deleted;
  }
  ~RocksIterator() override {
    if (compactor_ == nullptr || skipped_ < std::max(kErasedKeysMany, steps_)) return;
    const std::string reached = valid() ? it_->key().ToString() : is_backward_ ? start_ : end_;
    is_backward_ ? compactor_->ask(reached, end_) : compactor_->ask(start_, reached);
  }
  bool valid() const override { return it_->Valid(); }
  void next() override {
    std::optional<DiskWaits::Watch> watch;
    if (waits_ != nullptr) watch.emplace(*waits_, family_, DiskWaits::Watch::kStepOfWalk);
    const uint64_t deleted = deleted_keys_skipped();
    is_backward_ ? it_->Prev() : it_->Next();
    skipped_ += deleted_keys_skipped() - deleted;
    ++steps_;
  }
  std::string_view key() const override { return view(it_->key()).substr(kKeyPrefixBytes); }
  std::string_view value() const override { return view(it_->value()); }
  Status status() const override { return from_rocks(it_->status(), "iteration"); }

 private:
  Compactor* const compactor_;  // null: the iteration copies the group
  DiskWaits* const waits_;
  const Family family_;
  uint64_t skipped_ = 0;  // deleted keys
  uint64_t steps_ = 0;
  const bool is_backward_;
  const std::string start_;
  const rocksdb::Slice start_slice_;  // of start_
  const std::string end_;
  const rocksdb::Slice end_slice_;  // of end_
  std::unique_ptr<rocksdb::Iterator> it_;
};

}  // namespace

std::unique_ptr<Iterator> iterate_rocks(rocksdb::DB& db, const rocksdb::Snapshot& snapshot, std::string start,
                                        std::string end, Direction direction, Compactor* compactor, DiskWaits* waits,
                                        Family family) {
  return std::make_unique<RocksIterator>(db, snapshot, std::move(start), std::move(end), direction, compactor, waits,
                                         family);
}

}  // namespace flux::engine
