// Implements the Wal interface, in four files: log.cc (opening and mutations), log_write.cc (the cycle of writing and
// syncing), log_read.cc and log_housekeeping.cc.
#pragma once

#include <absl/container/btree_map.h>

#include <atomic>
#include <deque>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "wal/batch_sequence.h"
#include "wal/group_log.h"
#include "wal/recovery.h"
#include "wal/segment.h"
#include "wal/segment_pool.h"
#include "wal/wal.h"

namespace flux::wal {

class Log final : public Wal {
 public:
  Log(env::Fs& fs, std::string dir, const Options& options);

  // Call this once, before anything else.
  Status recover_or_create();

  const RecoveryReport& recovery() const override { return recovery_; }
  std::vector<GroupId> groups() const override;
  bool has_group(GroupId group) const override;
  GroupLogState state(GroupId group) const override;
  Result<std::vector<Entry>> read(GroupId group, Index first, Index last, size_t bytes_max) const override;
  Status for_each(GroupId group, const std::function<Status(const Entry&)>& visit) const override;

  Status append(GroupId group, std::span<const Entry> entries) override;
  Status set_hard_state(GroupId group, const HardState& state) override;
  Status compact(GroupId group, EntryId base) override;
  Status reset(GroupId group, EntryId base) override;
  Status remove(GroupId group) override;
  Status repaired(GroupId group) override;

  Lsn seal() override;
  Status write() override;
  bool wants_staging() const override;
  Status stage() override;
  Status sync() override;
  bool wants_sync() const override { return unsynced_.size() > 1; }
  Lsn appended_through() const override;
  Lsn written_through() const override;
  Lsn durable_through() const override;
  Status close() override;
  Status status() const override;

  bool wants_maintenance() const override;
  Status maintain() override;
  std::vector<GroupId> pinning_groups() const override;
  std::vector<GroupId> groups_in_old_segments() const override;
  void set_quiet(bool is_quiet) override;
  void allow_more_segments(uint64_t segments) override;
  uint64_t free_bytes() const override;
  Space space() const override;
  void limit_bytes(uint64_t bytes_max, uint64_t free_bytes) override;
  std::optional<uint64_t> last_room() const override;
  bool must_shrink() const override;
  size_t entry_bytes_max() const override;
  Stats stats() const override;

 private:
  using SegmentPtr = std::shared_ptr<Segment>;  // shared: a read keeps the segment while housekeeping frees it

  // Encoded records that are not on disk yet.
  struct Buffer {
    Position begin;
    std::string bytes;
    Lsn through;

    Position end() const { return begin + bytes.size(); }
    bool holds(Position position) const { return position >= begin && position < end(); }
  };
  // One batch to write. Its records are at [begin, end) of the flight buffer.
  struct PlannedBatch {
    size_t begin;
    size_t end;
    bool new_segment;
  };
  // A batch that is in the active segment, except for its header.
  struct StagedBatch {
    BatchHeader header;
    uint64_t offset;
    Lsn through;
  };

  // --- Opening (log.cc) ---
  Status adopt_segments(Recovered& recovered);
  void adopt_groups(Recovered& recovered);

  // --- Mutations (log.cc). REQUIRES for all: mutex_ is held. ---
  Result<GroupLog*> group_for_mutation(GroupId group);
  void record(GroupLog& log, RecordView record);
  size_t groups_max() const;

  // --- The cycle (log_write.cc) ---
  Status write_staged_headers();
  std::vector<PlannedBatch> plan(const std::string& records) const;
  Status ready_segments(size_t count);
  Result<SegmentPtr> make_segment(uint64_t bytes);
  Status write_batches(const std::vector<PlannedBatch>& batches);
  void add_checkpoint(std::string& out, uint32_t flags);
  void add_batch(std::string& out, std::string_view records, uint32_t flags);
  BatchHeader add_batch_without_header(std::string& out, std::string_view records, uint32_t flags);
  Status write_out(const std::string& out, uint64_t offset);
  void note_unsynced();
  // These two REQUIRE that mutex_ is held.
  bool may_stage() const;
  void end_flight();
  Status poison(Status error);

  // --- Reads (log_read.cc) ---
  struct DiskRead;
  struct ReadPlan;
  Result<ReadPlan> plan_read(GroupId group, Index first, Index last, size_t bytes_max) const;
  const Buffer* buffer_of(Position position) const;
  SegmentPtr segment_of(Position position) const;
  static Status read_from_disk(const std::vector<DiskRead>& reads, std::vector<Entry>& entries);

  // --- Housekeeping (log_housekeeping.cc) ---
  Position needed_from() const;
  Space space_taken() const;
  bool is_hardly_used() const;
  bool is_cramped() const;
  bool lacks_spares() const;
  bool may_make_spare() const;
  bool has_surplus_spares() const;
  Status remove_surplus_spares();
  std::vector<GroupId> groups_before_newest(size_t segments) const;
  std::vector<std::pair<Position, GroupId>> groups_before(Position limit) const;
  // A group and a limit: writing its entries before that limit again would free many times their size.
  using Pinned = std::pair<Position, GroupId>;
  std::optional<Pinned> find_pinned(size_t segments_max) const;
  // Entries to write again at once.
  struct Move {
    GroupId group;
    Index first;
    std::vector<Position> places;  // of the entries from `first` on
  };
  std::optional<Move> plan_move();
  // The size of a group's records.
  uint64_t bytes_of(GroupId group) const;
  // Returns an error once, if an old entry cannot be read. Nothing is moved after that.
  Status move_entries();
  void advance_floor();
  std::vector<SegmentPtr> take_free_segments();
  Status free_old_segments();
  Status dispose(const SegmentPtr& segment);

  env::Fs& fs_;
  const std::string dir_;
  const Options options_;
  RecoveryReport recovery_;  // written once, by recover_or_create()

  // Only one segment is made at a time. Locked before mutex_.
  std::mutex making_mutex_;
  SegmentPool pool_;              // guarded by making_mutex_
  SegmentId next_segment_id_{1};  // guarded by making_mutex_

  mutable std::mutex mutex_;  // guards the members up to the mark below
  Status poison_;
  absl::btree_map<GroupId, GroupLog> groups_;
  // Invariant: flight_, sealed_ and pending_ follow each other without a gap.
  Buffer flight_;  // being written; no other thread changes its bytes
  Buffer sealed_;
  Buffer pending_;
  Lsn appended_;
  // Each worker reads these two in each of its rounds, without the mutex.
  std::atomic<Lsn> written_ = Lsn();
  std::atomic<Lsn> durable_ = Lsn();
  std::deque<SegmentPtr> live_;    // oldest first; the last one is written to
  std::deque<SegmentPtr> spares_;  // ready to become live, in order
  Stats stats_;
  bool housekeeping_due_ = true;
  bool is_quiet_ = false;
  uint64_t free_bytes_ = 0;
  uint64_t bytes_max_ = UINT64_MAX;          // see limit_bytes()
  std::atomic<bool> lacks_segment_ = false;  // no spare could be made; may be read without the mutex
  uint64_t more_segments_ = 0;               // allowed besides options_.segments_max
  // Segments that end at or before floor_ hold nothing that is still needed, even after a power cut.
  Position floor_;
  std::optional<std::pair<Lsn, Position>> floor_when_durable_;
  Lsn moved_through_;             // covers the entries that were moved last
  std::optional<Pinned> moving_;  // whose entries are being moved
  bool can_move_ = true;          // false after an old entry could not be read
  uint64_t room_left_ = 0;        // in the segment that is written to
  SegmentId durable_segment_;     // the segment of the last synced batch
  // --- end of mutex_ ---

  std::mutex writing_mutex_;                       // guards the next members; locked before the other two
  SegmentPtr active_;                              // live_.back()
  absl::btree_map<GroupId, GroupSummary> placed_;  // each group's state after the batches so far
  uint64_t offset_ = kPageBytes;                   // place of the next batch in the live segment
  BatchSequence sequence_;                         // sync() uses it without the mutex
  std::vector<StagedBatch> staged_;

  // Used only by the thread that writes and syncs.
  bool marked_ = true;  // nothing was written since the last mark
  std::vector<SegmentPtr> unsynced_;
};

}  // namespace flux::wal
