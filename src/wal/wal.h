// The log store of one data directory. One segmented log holds the entries, hard states and compaction points of all
// groups, so that one write and one sync make the records of all groups durable.
//
// How a write becomes durable: append() and the other mutations change the state in memory and encode records into a
// pending buffer. seal() closes the buffer and returns an Lsn. write() and sync(), run by an executor or inline, make
// the sealed records durable. Everything up to durable_through() may be acknowledged. Records that are appended
// meanwhile form the next batch.
//
// Threads: all calls are thread-safe. write() and sync() are one cycle (write, sync, write, sync...), and only one
// thread at a time may run it. Appends, reads, stage() and maintain() may run at the same time.
//
// Errors: the first failed write or sync poisons the log. Every later mutation, write, sync and maintain returns that
// error. The process should stop, because the state of what was being written is unknown. kNoSpace from write() is the
// exception: no new segment could be made, no sealed record was written, and write() may be tried again.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "base/log_entry.h"
#include "base/status.h"
#include "env/fs.h"

namespace flux::wal {

// The store that a segment belongs to. Files of another data directory are refused.
using StoreId = StrongId<struct StoreIdTag>;
using SegmentId = StrongId<struct SegmentIdTag>;
// A log sequence number: counts mutations since open(). It covers all mutations up to it.
using Lsn = StrongId<struct LsnTag>;

struct Options {
  // Random, drawn when the store is created. Checksums start from it, so that no value that a client stores can look
  // like a part of the log.
  StoreId store_id;
  // Size of a segment file; a multiple of 4 KiB, at least 16 KiB. Segments with data keep their size.
  uint64_t segment_bytes = 64_MiB;
  // Prepared segments that maintain() keeps ready for use.
  uint32_t spare_segments = 2;
  // Freed segments are kept for reuse up to this number of spares. Others are removed.
  uint32_t spare_segments_max = 8;
  // Fill new segments with zeros and sync them, so that later syncs only overwrite existing blocks. Off in small tests.
  bool prefill = true;
  // If more segments than this are live, pinning_groups() names the groups that need the oldest ones. If the disk has
  // little space left, one is enough.
  uint32_t segments_max = 16;
  // A log that is hardly used takes little disk. If this is below `segment_bytes`, it is the size of the first segment
  // of a new log, and no spares are prepared until a quarter of that segment is written.
  uint64_t first_segment_bytes = 32_MiB;
};

// The entries from `first` up to the next run have this term.
struct TermRun {
  Index first;
  Term term;
  bool operator==(const TermRun&) const = default;
};

// Durable data that can no longer be read. Until a damaged group is repaired from its peers, it must not vote, and must
// not count as holding what it lost; see Wal::repaired(). Damage is remembered across restarts.
struct Damage {
  // The term and vote in GroupLogState may be older than the last ones stored.
  bool hard_state_lost = false;
  bool entries_lost = false;
  // `lost_first` is the first lost entry; the log now ends before it. `lost_last_known` is the last index that is known
  // to have been in the log. If the log has no later record of the group, entries after it may be lost too.
  Index lost_first;
  Index lost_last_known;

  bool any() const { return hard_state_lost || entries_lost; }
  bool operator==(const Damage&) const = default;
};

// The state of a group, without its entries.
struct GroupLogState {
  HardState hard_state;
  EntryId base;                       // the log holds the entries after it; 0^0 at the beginning
  EntryId last;                       // equals base if there are none
  std::vector<TermRun> term_runs;     // the terms of entries base+1 to last
  std::vector<Index> config_entries;  // entries of EntryType::kConfig, in order
  Damage damage;
};

struct GroupDamage {
  GroupId group;
  Damage damage;
};

// The findings of open().
struct RecoveryReport {
  uint64_t segments = 0;
  uint64_t batches = 0;
  uint64_t records = 0;
  // Bytes of a torn last write that was never acknowledged. They will be overwritten.
  uint64_t torn_bytes = 0;
  // Groups that have lost durable data, now or earlier, and are not repaired yet.
  std::vector<GroupDamage> damaged;
  // True if there is damage after the last checkpoint. A group that was created after that checkpoint may be lost
  // without a trace.
  bool new_groups_lost = false;
  // One line of text for each finding, damage first.
  std::vector<std::string> findings;
};

struct Stats {
  uint64_t segments_live = 0;
  uint64_t segments_spare = 0;
  uint64_t segments_created = 0;
  uint64_t segments_recycled = 0;
  uint64_t segments_removed = 0;
  uint64_t entries_moved = 0;  // written again to free old segments
  uint64_t batches = 0;
  uint64_t records = 0;
  uint64_t syncs = 0;
  uint64_t bytes_appended = 0;  // records, without batch headers
  uint64_t bytes_padded = 0;    // zeros up to page ends
  uint64_t bytes_written = 0;   // everything
};

// The disk that the segments take.
struct Space {
  uint64_t live_bytes = 0;
  uint64_t spare_bytes = 0;
  uint64_t bytes_min = 0;  // with less than this, the log cannot go on from one segment to the next
};

class Wal {
 public:
  // Recovers the log in `dir`, or creates the directory and an empty log. The caller must hold the directory's lock.
  // Errors: kCorruption or kDataLoss if the files cannot be the complete log of this store (missing, foreign or swapped
  // segments); the message says what to do. Damage that affects only some groups is not an error: recovery() reports
  // it. kUnsupported if the log has a newer format. kIo, kNoSpace.
  static Result<std::unique_ptr<Wal>> open(env::Fs& fs, std::string dir, Options options);
  virtual ~Wal() = default;

  virtual const RecoveryReport& recovery() const = 0;

  // --- Reading -------------------------------------------------------------------------------------------------------
  // These include mutations that are not durable yet.
  virtual std::vector<GroupId> groups() const = 0;
  virtual bool has_group(GroupId group) const = 0;
  // REQUIRES: has_group(group).
  virtual GroupLogState state(GroupId group) const = 0;
  // Returns the entries from `first` to `last`, both included: as many as fit `bytes_max`, but at least one. Each one
  // is verified. kNotFound if the group does not have all of them; they may have been compacted meanwhile. kCorruption
  // if the bytes on disk fail their checks.
  virtual Result<std::vector<Entry>> read(GroupId group, Index first, Index last, size_t bytes_max) const = 0;
  // Calls `visit` with each entry of the group in order, until it returns an error.
  virtual Status for_each(GroupId group, const std::function<Status(const Entry&)>& visit) const = 0;

  // --- Buffered mutations --------------------------------------------------------------------------------------------
  // The first mutation that names a group creates it. All mutations may return the error that poisoned the log. They
  // return kOverloaded for a new group if the checkpoint of a segment has no room for more. append() returns kTooLarge
  // for an entry over entry_bytes_max().

  // Appends entries with consecutive indexes. Removes the old entries at and after the first new index. REQUIRES:
  // base.index < entries[0].index <= last.index + 1.
  virtual Status append(GroupId group, std::span<const Entry> entries) = 0;
  virtual Status set_hard_state(GroupId group, const HardState& state) = 0;
  // Removes the entries up to `base`, because a snapshot at or after it is durable elsewhere. Ignored if `base` is not
  // after the present base. REQUIRES: base.index <= last.index.
  virtual Status compact(GroupId group, EntryId base) = 0;
  // Empties the log, which then begins after `base`: a snapshot has replaced it.
  virtual Status reset(GroupId group, EntryId base) = 0;
  // Removes the group and its log.
  virtual Status remove(GroupId group) = 0;
  // Declares the group's damage repaired: it again has everything that it acknowledged, or has given up its identity.
  virtual Status repaired(GroupId group) = 0;

  // --- Durability ----------------------------------------------------------------------------------------------------
  // Closes the pending buffer, so that all mutations so far go into the next write(). Returns the Lsn that covers them.
  virtual Lsn seal() = 0;
  // Writes the headers of staged batches, and then the sealed records, with one write call unless a segment ends.
  virtual Status write() = 0;
  // Does most of the next write() in advance, so that another thread can do it during a sync: writes the pending
  // records as a batch without its header. Recovery ignores them until write() has added that. Does nothing unless
  // wants_staging().
  virtual Status stage() = 0;
  // True if the pending records are worth a batch of their own, and the segment has room for it.
  virtual bool wants_staging() const = 0;
  // Makes durable what was written.
  virtual Status sync() = 0;
  // True if several segments are not synced. Until they are, no old segment is freed. Only for the thread that writes.
  virtual bool wants_sync() const = 0;

  virtual Lsn appended_through() const = 0;  // covers all mutations so far
  virtual Lsn written_through() const = 0;   // passed to the operating system; a power cut may lose it
  virtual Lsn durable_through() const = 0;   // synced

  // Calls seal(), write() and sync(). REQUIRES: no other thread is writing or syncing.
  Status flush();
  // Makes everything durable and ends the log with a checkpoint. With it, recovery can tell damage to the last write
  // from a torn tail. The log may still be used afterwards.
  virtual Status close() = 0;
  // The error that poisoned the log, or OK.
  virtual Status status() const = 0;

  // --- Housekeeping --------------------------------------------------------------------------------------------------
  // True if maintain() has something to do.
  virtual bool wants_maintenance() const = 0;
  // Frees segments that no group needs, and prepares spares. If the log is far too long, writes the entries of groups
  // that do not compact theirs again: flush the log after it if appended_through() has grown. Slow: it fills and syncs
  // files. May run on a background thread beside write and sync. An error is fatal only if status() has one, too.
  virtual Status maintain() = 0;
  // If more segments are live than there should be: the groups whose entries need the oldest ones, those with the
  // oldest entries first. The caller should take snapshots of them and compact() them.
  virtual std::vector<GroupId> pinning_groups() const = 0;
  // The groups with entries before the segment that is written to, in the same order.
  virtual std::vector<GroupId> groups_in_old_segments() const = 0;
  // A quiet log keeps only Options::spare_segments spares. Takes effect with maintain().
  virtual void set_quiet(bool is_quiet) = 0;
  // Allows this many segments more than Options::segments_max.
  virtual void allow_more_segments(uint64_t segments) = 0;
  // The free space of the disk, as maintain() or limit_bytes() has seen it last.
  virtual uint64_t free_bytes() const = 0;
  virtual Space space() const = 0;
  // Others need the rest of the disk, so maintain() keeps the segments within `bytes_max` as far as it can: it makes no
  // spares beyond that, and removes them. `free_bytes` is the free space of the disk now.
  virtual void limit_bytes(uint64_t bytes_max, uint64_t free_bytes) = 0;
  // If maintain() has found no space for a segment after the present one: the bytes that records can still take in it.
  // Appending more may stall write() for good, because the records that free old segments would wait behind them.
  virtual std::optional<uint64_t> last_room() const = 0;
  // True if these must not keep entries for late followers any more: the disk has little space left, or the log has
  // several times Options::segments_max, besides those of allow_more_segments().
  virtual bool must_shrink() const = 0;
  // The largest Entry::data that append() takes: about three quarters of a segment.
  virtual size_t entry_bytes_max() const = 0;
  virtual Stats stats() const = 0;
};

}  // namespace flux::wal
