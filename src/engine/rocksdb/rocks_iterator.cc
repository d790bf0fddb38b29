#include "engine/rocksdb/rocks_iterator.h"

#include <rocksdb/perf_context.h>

#include <algorithm>
#include <utility>

#include "engine/rocksdb/rocks_keys.h"
#include "engine/rocksdb/rocks_slice.h"
#include "engine/rocksdb/rocks_status.h"

namespace flux::engine {
namespace {

// These count for this thread.
uint64_t deleted_keys_skipped() { return rocksdb::get_perf_context()->internal_delete_skipped_count; }
uint64_t records_passed() {
  const rocksdb::PerfContext& counts = *rocksdb::get_perf_context();
  return counts.internal_delete_skipped_count + counts.internal_key_skipped_count +
         counts.internal_recent_skipped_count;
}
thread_local uint64_t tables_entered = 0;
thread_local uint64_t records_before_last_table = 0;

void note_table() {
  ++tables_entered;
  records_before_last_table = records_passed();
}

// An iterator's table filter does not learn of a table that cannot be opened.
class TableWatch final : public rocksdb::FileSystemWrapper {
 public:
  using FileSystemWrapper::FileSystemWrapper;
  const char* Name() const override { return "TableWatch"; }

  rocksdb::IOStatus NewRandomAccessFile(const std::string& path, const rocksdb::FileOptions& options,
                                        std::unique_ptr<rocksdb::FSRandomAccessFile>* file,
                                        rocksdb::IODebugContext* debug) override {
    note_table();
    return FileSystemWrapper::NewRandomAccessFile(path, options, file, debug);
  }
};

class RocksIterator final : public Iterator {
 public:
  RocksIterator(rocksdb::DB& db, const rocksdb::Snapshot& snapshot, std::string start, std::string end,
                Direction direction, Compactor* compactor)
      : compactor_(compactor),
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
    options.table_filter = [](const rocksdb::TableProperties&) { return note_table(), true; };
    it_.reset(db.NewIterator(options));
    const uint64_t deleted = deleted_keys_skipped(), records = records_passed();
    begin(is_backward_);
    skipped_ = deleted_keys_skipped() - deleted;
    // RocksDB reports errors where a seek begins. A seek that passes a record and then enters a table has taken a step.
    has_entered_ = records_before_last_table > records;
    if (has_entered_) check_step();
  }
  ~RocksIterator() override {
    if (compactor_ == nullptr || skipped_ < std::max(kErasedKeysMany, steps_)) return;
    const std::string reached = valid() ? it_->key().ToString() : is_backward_ ? start_ : end_;
    is_backward_ ? compactor_->ask(reached, end_) : compactor_->ask(start_, reached);
  }
  bool valid() const override { return !has_ended_ && it_->Valid(); }
  void next() override {
    passed_ = view(it_->key());
    const uint64_t deleted = deleted_keys_skipped(), tables = tables_entered;
    step(is_backward_);
    skipped_ += deleted_keys_skipped() - deleted;
    ++steps_;
    // Backwards, RocksDB reads one record ahead, so it is the next step that lacks keys.
    const bool had_entered = std::exchange(has_entered_, tables_entered != tables);
    if (has_entered_ || (had_entered && is_backward_)) check_step();
  }
  std::string_view key() const override { return view(it_->key()).substr(kKeyPrefixBytes); }
  std::string_view value() const override { return view(it_->value()); }
  Status status() const override { return failure_.ok() ? from_rocks(it_->status(), "iteration") : failure_; }

 private:
  void begin(bool backward) { backward ? it_->SeekToLast() : it_->Seek(start_slice_); }
  void step(bool backward) { backward ? it_->Prev() : it_->Next(); }
  void seek(const std::string& key) { is_backward_ ? it_->SeekForPrev(key) : it_->Seek(key); }
  // Empty at an end. No key of a group is.
  std::string_view place() const { return it_->Valid() ? view(it_->key()) : std::string_view(); }

  // Looks for a damaged block between passed_ and the key that is reached: by a seek, and on the way back to passed_.
  void check_step() {
    if (!it_->status().ok()) return;
    const std::string reached(place());
    if (!is_backward_ && !passed_.empty()) it_->Seek(passed_ + '\0');
    if (!it_->status().ok()) return;
    has_ended_ = reached.empty();
    has_ended_ ? begin(!is_backward_) : seek(reached);
    if (!has_ended_ && it_->Valid()) step(!is_backward_);
    failure_ = from_rocks(it_->status(), "iteration");
    if (failure_.ok() && place() != passed_)
      failure_ = {ErrorCode::kCorruption, "RocksDB: iteration: keys are missing"};
    has_ended_ = has_ended_ || !failure_.ok();
    if (!has_ended_) seek(reached);
  }

  Compactor* const compactor_;  // null: the iteration copies the group
  uint64_t skipped_ = 0;        // deleted keys
  uint64_t steps_ = 0;
  const bool is_backward_;
  const std::string start_;
  const rocksdb::Slice start_slice_;  // of start_
  const std::string end_;
  const rocksdb::Slice end_slice_;  // of end_
  std::unique_ptr<rocksdb::Iterator> it_;
  std::string passed_;        // the key before the last step; empty before the first one
  bool has_entered_ = false;  // the last step or seek has entered a table
  bool has_ended_ = false;    // although check_step() may have left it_ at a key
  Status failure_;            // of check_step()
};

}  // namespace

std::unique_ptr<Iterator> iterate_rocks(rocksdb::DB& db, const rocksdb::Snapshot& snapshot, std::string start,
                                        std::string end, Direction direction, Compactor* compactor) {
  return std::make_unique<RocksIterator>(db, snapshot, std::move(start), std::move(end), direction, compactor);
}

std::shared_ptr<rocksdb::FileSystem> watching_tables(const std::shared_ptr<rocksdb::FileSystem>& disk) {
  return std::make_shared<TableWatch>(disk);
}

}  // namespace flux::engine
