#include "engine/rocksdb/old_rocks.h"

#include <rocksdb/perf_context.h>

#include <string>
#include <utility>

#include "engine/rocksdb/rocks_slice.h"
#include "engine/rocksdb/rocks_status.h"

namespace flux::engine {
namespace {

// These count for this thread.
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

class CheckingIterator final : public rocksdb::Iterator {
 public:
  explicit CheckingIterator(rocksdb::Iterator* it) : it_(it) {}

  bool Valid() const override { return !has_ended_ && it_->Valid(); }
  void SeekToFirst() override { start(false); }
  void SeekToLast() override { start(true); }
  void Seek(const rocksdb::Slice&) override { failure_ = rocksdb::Status::NotSupported(), has_ended_ = true; }
  void SeekForPrev(const rocksdb::Slice& key) override { Seek(key); }
  void Next() override { advance(); }
  void Prev() override { advance(); }
  rocksdb::Slice key() const override { return it_->key(); }
  rocksdb::Slice value() const override { return it_->value(); }
  rocksdb::Status status() const override { return failure_.ok() ? it_->status() : failure_; }

 private:
  void start(bool is_backward) {
    is_backward_ = is_backward;
    const uint64_t records = records_passed();
    begin(is_backward_);
    // RocksDB reports errors where a seek begins. A seek that passes a record and then enters a table has taken a step.
    has_entered_ = records_before_last_table > records;
    if (has_entered_) check_step();
  }
  void advance() {
    passed_ = view(it_->key());
    const uint64_t tables = tables_entered;
    step(is_backward_);
    // Backwards, RocksDB reads one record ahead, so it is the next step that lacks keys.
    const bool had_entered = std::exchange(has_entered_, tables_entered != tables);
    if (has_entered_ || (had_entered && is_backward_)) check_step();
  }
  void begin(bool backward) { backward ? it_->SeekToLast() : it_->SeekToFirst(); }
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
    failure_ = it_->status();
    if (failure_.ok() && place() != passed_) failure_ = rocksdb::Status::Corruption("keys are missing");
    has_ended_ = has_ended_ || !failure_.ok();
    if (!has_ended_) seek(reached);
  }

  const std::unique_ptr<rocksdb::Iterator> it_;
  bool is_backward_ = false;
  std::string passed_;        // the key before the last step; empty before the first one
  bool has_entered_ = false;  // the last step or seek has entered a table
  bool has_ended_ = false;    // although check_step() may have left it_ at a key
  rocksdb::Status failure_;   // of check_step()
};

}  // namespace

// Any write raises the number, even the deletion of a key that never exists.
Status raise_sequence_above_zero(rocksdb::DB& db) {
  if (db.GetLatestSequenceNumber() != 0) return {};
  rocksdb::WriteOptions options;
  options.disableWAL = true;
  return from_rocks(db.Delete(options, ""), "open");
}

std::unique_ptr<rocksdb::Iterator> new_checking_iterator(rocksdb::DB& db, rocksdb::ReadOptions options) {
#if ROCKSDB_MAJOR < 10
  options.table_filter = [](const rocksdb::TableProperties&) { return note_table(), true; };
#endif
  return std::make_unique<CheckingIterator>(db.NewIterator(options));
}

std::shared_ptr<rocksdb::FileSystem> watching_tables(const std::shared_ptr<rocksdb::FileSystem>& disk) {
  return std::make_shared<TableWatch>(disk);
}

}  // namespace flux::engine
