// Frees, recycles and prepares segments.
#include <algorithm>

#include "base/probe.h"
#include "wal/log.h"

namespace flux::wal {
namespace {

// With space for fewer new segments than this, the log gives up the old ones early.
constexpr uint64_t kRoomySegments = 4;
// A follower that receives a snapshot needs what is written meanwhile. Until the log has this many times segments_max,
// it keeps that.
constexpr size_t kPatience = 4;
// Groups that cannot compact their logs, because they have no quorum or are halted, keep old segments in use. If the
// log has this many times segments_max, their entries are written again at its end, as the cleaner of a log-structured
// file system does (Rosenblum and Ousterhout 1992, section 3.3): only where that frees kMoveGain times what it writes.
constexpr size_t kMovePatience = 2;
constexpr uint64_t kMoveGain = 4;
// The data of the entries that are moved at once.
constexpr uint64_t kMoveBytes = 4_MiB;

}  // namespace

// The oldest position that any group's log still needs.
Position Log::needed_from() const {
  Position needed = pending_.end();
  for (const auto& [id, log] : groups_) {
    if (!log.empty()) needed = std::min(needed, log.oldest_position());
  }
  return needed;
}

// Moves floor_ forward. Entries that a compaction has freed may be needed again after a power cut, until the compaction
// is durable.
void Log::advance_floor() {
  if (floor_when_durable_ && durable_through() >= floor_when_durable_->first) {
    floor_ = floor_when_durable_->second;
    floor_when_durable_.reset();
  }
  if (floor_when_durable_) return;
  const Position needed = needed_from();
  if (durable_through() == appended_) {
    floor_ = needed;
    housekeeping_due_ = false;
  } else if (needed == floor_ && durable_segment_ == live_.back()->id && durable_through() >= moved_through_) {
    // A busy log is never durable to its end, but what is under way frees nothing.
    housekeeping_due_ = false;
  } else {
    floor_when_durable_ = {appended_, needed};
  }
}

std::vector<Log::SegmentPtr> Log::take_free_segments() {
  std::vector<SegmentPtr> free;
  // The oldest segment that stays must begin with a durable checkpoint.
  while (live_.size() > 1 && live_.front()->end <= floor_ && live_.front()->id < durable_segment_) {
    free.push_back(std::move(live_.front()));
    live_.pop_front();
  }
  return free;
}

// This and the next five functions REQUIRE that mutex_ is held.
Space Log::space_taken() const {
  Space space{.bytes_min = is_hardly_used() ? 0 : 2 * options_.segment_bytes};
  for (const SegmentPtr& segment : live_) space.live_bytes += segment->bytes;
  for (const SegmentPtr& segment : spares_) space.spare_bytes += segment->bytes;
  return space;
}

bool Log::is_hardly_used() const {
  const Segment& last = *live_.back();
  return last.id == SegmentId(1) && last.bytes < options_.segment_bytes && room_left_ > last.bytes / 4 * 3;
}

// Whether there is space for only a few more segments.
bool Log::is_cramped() const {
  const uint64_t allowed = bytes_max_ - std::min(bytes_max_, live_.size() * options_.segment_bytes);
  return std::min(spares_.size() + free_bytes_ / options_.segment_bytes, allowed / options_.segment_bytes) <
         kRoomySegments;
}

bool Log::lacks_spares() const { return !is_hardly_used() && spares_.size() < options_.spare_segments; }

// Beyond its limit, the log takes one more segment only if it cannot expect to free one: it has no old ones, or the
// snapshots that would free them do not fit anyway. Deletions may then go on until they do.
bool Log::may_make_spare() const {
  const Space space = space_taken();
  // The limit falls as the data grows, by up to twice of what the log takes. A second spare would soon be too much.
  const uint64_t wanted = (spares_.empty() ? 1 : 3) * options_.segment_bytes;
  if (space.live_bytes + space.spare_bytes + wanted <= bytes_max_) return true;
  const bool is_stuck = space.live_bytes > bytes_max_ && room_left_ < options_.segment_bytes / 2;
  return spares_.empty() && (live_.size() == 1 || is_stuck);
}

// The last spare goes only if nothing else can be written, or if its space lets snapshots free the old segments.
bool Log::has_surplus_spares() const {
  // A write that is under way has counted on the spares that it needs. Checkpoints take up to a quarter of each.
  const uint64_t writing = flight_.bytes.size();
  const bool stays = writing == 0 || writing + options_.segment_bytes / 4 + 2 * kPageBytes <= room_left_;
  if (spares_.size() <= (stays ? 0 : writing / (options_.segment_bytes / 4) + 1)) return false;
  if (is_quiet_ && spares_.size() > options_.spare_segments) return true;
  if (options_.prefill && free_bytes_ < pool_.free_bytes_min()) return true;
  if (bytes_max_ == UINT64_MAX) return false;
  const Space space = space_taken();
  if (space.live_bytes + space.spare_bytes <= bytes_max_) return false;
  return spares_.size() > 1 || (live_.size() > 1 && space.live_bytes <= bytes_max_);
}

// REQUIRES: making_mutex_ is held. Starts at the end, so that the ids have no gap.
Status Log::remove_surplus_spares() {
  for (;;) {
    SegmentPtr spare;
    {
      const std::lock_guard lock(mutex_);
      if (!has_surplus_spares()) return {};
      spare = std::move(spares_.back());
      spares_.pop_back();
      stats_.segments_removed += 1;
      free_bytes_ += spare->bytes;
    }
    next_segment_id_ = spare->id;
    FLUX_RETURN_IF_ERROR(pool_.remove(spare));
  }
}

bool Log::wants_maintenance() const {
  const std::lock_guard lock(mutex_);
  return poison_.ok() && (housekeeping_due_ || lacks_spares() || has_surplus_spares());
}

// REQUIRES: making_mutex_ is held.
Status Log::free_old_segments() {
  std::vector<SegmentPtr> free;
  {
    const std::lock_guard lock(mutex_);
    if (!poison_.ok()) return poison_;
    advance_floor();
    free = take_free_segments();
  }
  // Each one is disposed of durably before the next, so the remaining ids never have a gap.
  for (SegmentPtr& segment : free) {
    if (Status disposed = dispose(segment); !disposed.ok()) return poison(std::move(disposed));
  }
  return {};
}

Status Log::maintain() {
  FLUX_RETURN_IF_ERROR(move_entries());
  const std::lock_guard making(making_mutex_);
  FLUX_RETURN_IF_ERROR(free_old_segments());
  if (Status removed = remove_surplus_spares(); !removed.ok()) return poison(std::move(removed));
  for (;;) {
    const Result<uint64_t> free_bytes = pool_.free_bytes();
    if (!free_bytes.ok()) return poison(free_bytes.status());
    bool may_make = false;
    {
      const std::lock_guard lock(mutex_);
      free_bytes_ = *free_bytes;
      if (!lacks_spares()) return lacks_segment_ = false, Status();
      may_make = may_make_spare();
    }
    Result<SegmentPtr> made = may_make ? make_segment(options_.segment_bytes)
                                       : Status(ErrorCode::kNoSpace, "the rest of the disk is needed to save the data");
    if (!made.ok() && made.status().code() != ErrorCode::kNoSpace) return poison(made.status());
    {
      const std::lock_guard lock(mutex_);
      lacks_segment_ = !made.ok();
      if (!made.ok()) return made.status();
      spares_.push_back(std::move(made).value());
    }
    // A busy log uses a spare while the next one is filled. Unless old segments come back meanwhile, this loop does not
    // end, and its zeros take half of the disk's time.
    FLUX_RETURN_IF_ERROR(free_old_segments());
  }
}

// Recycles the file. Removes it instead if there are enough spares, or if a read still uses it.
Status Log::dispose(const SegmentPtr& segment) {
  bool recycle;
  {
    const std::lock_guard lock(mutex_);
    recycle = spares_.size() < options_.spare_segments_max && segment->bytes == options_.segment_bytes &&
              segment.use_count() == 1;
    (recycle ? stats_.segments_recycled : stats_.segments_removed) += 1;
  }
  if (!recycle) return pool_.remove(segment);
  FLUX_PROBE("a segment is recycled");
  FLUX_TRY(SegmentPtr spare, pool_.recycle(segment, next_segment_id_));
  ++next_segment_id_;
  const std::lock_guard lock(mutex_);
  spares_.push_back(std::move(spare));
  return {};
}

void Log::set_quiet(bool is_quiet) {
  const std::lock_guard lock(mutex_);
  is_quiet_ = is_quiet;
}

void Log::allow_more_segments(uint64_t segments) {
  const std::lock_guard lock(mutex_);
  more_segments_ = segments;
}

uint64_t Log::free_bytes() const {
  const std::lock_guard lock(mutex_);
  return free_bytes_;
}

Space Log::space() const {
  const std::lock_guard lock(mutex_);
  return space_taken();
}

void Log::limit_bytes(uint64_t bytes_max, uint64_t free_bytes) {
  const std::lock_guard lock(mutex_);
  bytes_max_ = bytes_max;
  free_bytes_ = free_bytes;
}

std::optional<uint64_t> Log::last_room() const {
  if (!lacks_segment_.load(std::memory_order_relaxed)) return std::nullopt;
  const std::lock_guard lock(mutex_);
  if (!spares_.empty()) return std::nullopt;
  return room_left_ -
         std::min<uint64_t>(room_left_, flight_.bytes.size() + sealed_.bytes.size() + pending_.bytes.size());
}

bool Log::must_shrink() const {
  const std::lock_guard lock(mutex_);
  return is_cramped() || live_.size() > kPatience * options_.segments_max + more_segments_;
}

// The groups with entries before `limit`, each with the place of its oldest one, in the order of these places.
std::vector<std::pair<Position, GroupId>> Log::groups_before(Position limit) const {
  std::vector<std::pair<Position, GroupId>> groups;
  for (const auto& [id, log] : groups_) {
    if (log.empty()) continue;
    const Position oldest = log.oldest_position();
    if (oldest < limit) groups.emplace_back(oldest, id);
  }
  std::sort(groups.begin(), groups.end());
  return groups;
}

std::vector<GroupId> Log::groups_before_newest(size_t segments) const {
  if (live_.size() <= segments) return {};
  std::vector<GroupId> ids;
  for (const auto& [position, id] : groups_before(live_[live_.size() - segments - 1]->end)) ids.push_back(id);
  return ids;
}

std::vector<GroupId> Log::pinning_groups() const {
  const std::lock_guard lock(mutex_);
  return groups_before_newest(is_cramped() ? 1 : options_.segments_max + more_segments_);
}

std::vector<GroupId> Log::groups_in_old_segments() const {
  const std::lock_guard lock(mutex_);
  return groups_before_newest(1);
}

uint64_t Log::bytes_of(GroupId group) const {
  const GroupLog& log = groups_.at(group);
  return log.data_bytes() + (log.last() - log.base().index) * kRecordHeaderBytes;
}

std::optional<Log::Pinned> Log::find_pinned(size_t segments_max) const {
  const Position limit = live_[live_.size() - segments_max - 1]->end;
  const std::vector<std::pair<Position, GroupId>> groups = groups_before(limit);
  uint64_t cost = 0;
  for (size_t i = 0; i < groups.size(); ++i) {
    cost += bytes_of(groups[i].second);
    const Position freed_to = i + 1 < groups.size() ? groups[i + 1].first : limit;
    if (cost * kMoveGain <= freed_to - groups.front().first) return Pinned(limit, groups.front().second);
  }
  return std::nullopt;
}

std::optional<Log::Move> Log::plan_move() {
  const size_t segments_max = is_cramped() ? 1 : kMovePatience * options_.segments_max + more_segments_;
  if (!can_move_ || live_.size() <= segments_max) return std::nullopt;
  // A move that has begun is completed, for half of it would free nothing.
  if (moving_) {
    const auto found = groups_.find(moving_->second);
    const bool goes_on =
        found != groups_.end() && !found->second.empty() && found->second.oldest_position() < moving_->first;
    if (!goes_on) moving_.reset();
  }
  if (!moving_) moving_ = find_pinned(segments_max);
  // Moved entries must not fill the last segment, because the node needs that for its votes.
  if (!moving_ || (spares_.empty() && bytes_of(moving_->second) > room_left_ / 4)) return std::nullopt;

  const auto [limit, group] = *moving_;
  const GroupLog& log = groups_.at(group);
  Move move{.group = group, .first = log.oldest(), .places = {}};
  const uint64_t bytes_max = std::min(kMoveBytes, options_.segment_bytes / 8);
  uint64_t bytes = 0;
  for (Index index = move.first; index <= log.last() && log.ref(index).position < limit; ++index) {
    const EntryRef& ref = log.ref(index);
    bytes += kRecordHeaderBytes + ref.data_bytes;
    // Segments may have been larger when the entry was written.
    if (ref.data_bytes > entry_bytes_max() || (index != move.first && bytes > bytes_max)) break;
    move.places.push_back(ref.position);
  }
  return move.places.empty() ? std::nullopt : std::optional(std::move(move));
}

Status Log::move_entries() {
  std::optional<Move> move;
  {
    const std::lock_guard lock(mutex_);
    if (!poison_.ok() || written_through() < moved_through_) return {};
    move = plan_move();
  }
  if (!move) return {};
  const Result<std::vector<Entry>> entries =
      read(move->group, move->first, move->first + move->places.size() - 1, SIZE_MAX);
  if (entries.status().code() == ErrorCode::kNotFound) return {};  // compacted meanwhile
  if (!entries.ok()) {
    const std::lock_guard lock(mutex_);
    can_move_ = false;
    return entries.status().with("old segments of the log cannot be freed");
  }
  const std::lock_guard lock(mutex_);
  const auto found = groups_.find(move->group);
  if (!poison_.ok() || found == groups_.end()) return {};
  GroupLog& log = found->second;
  for (size_t i = 0; i < entries->size(); ++i) {
    const Entry& entry = (*entries)[i];
    // It may have been compacted or replaced during the read.
    if (entry.index < log.first() || entry.index > log.last()) continue;
    if (log.ref(entry.index).position != move->places[i]) continue;
    const Position position = pending_.end();
    record(log, {.type = RecordType::kMovedEntry,
                 .entry_type = entry.type,
                 .group = move->group,
                 .index = entry.index.value(),
                 .term = entry.term,
                 .payload = entry.data.view()});
    log.move(entry.index, position);
    stats_.entries_moved += 1;
  }
  moved_through_ = appended_;
  housekeeping_due_ = true;
  FLUX_PROBE("old entries are written again");
  return {};
}

}  // namespace flux::wal
