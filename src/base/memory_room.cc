#include "base/memory_room.h"

#include <fmt/core.h>

#include <algorithm>

namespace flux {
namespace {

constexpr Micros kClaimLapses = Millis(10'000);
// A request that has arrived keeps its memory until it is answered, which takes long on a slow disk or link.
constexpr Micros kRunningClaimLapses = Millis(120'000);
// Evictions and the ends of earlier requests free memory within this time, if they do at all.
constexpr Micros kPatience = Millis(1'000);
constexpr Micros kPatienceWithPassing = Millis(30'000);
constexpr uint64_t kFallBytesMin = 1_MiB;
constexpr Micros kLookPause = Millis(2);

}  // namespace

void MemoryRoom::note_measured(uint64_t bytes, uint64_t passing, MonoTime now) {
  const std::lock_guard lock(mutex_);
  measured_ = bytes;
  passing_ = passing;
  ended_bytes_ = 0;
  sum_up(now);
}

void MemoryRoom::note_time(MonoTime now) {
  const std::lock_guard lock(mutex_);
  sum_up(now);
}

bool MemoryRoom::take(uint64_t bytes) {
  if (ceiling_ == UINT64_MAX) return true;
  const std::lock_guard lock(mutex_);
  if (!fits(granted_ + bytes, bytes)) return false;
  ended_bytes_ += bytes;
  return true;
}

Status MemoryRoom::refusal(uint64_t bytes) {
  return {ErrorCode::kOutOfMemory,
          fmt::format("the request needs at least {} MiB for a moment, which 'max-memory' does not leave; "
                      "do less at once, delete some data, or raise the limit",
                      (bytes + 1_MiB - 1) / 1_MiB)};
}

// A lone reply counts nowhere, so the last measurement may lack much. A new one costs little beside a large request.
bool MemoryRoom::fits(uint64_t bytes, uint64_t new_bytes) {
  if (new_bytes <= kSlackBytes && measured_ + ended_bytes_ + bytes <= ceiling_) return true;
  measured_ = measure_();
  ended_bytes_ = 0;
  return measured_ + bytes <= ceiling_;
}

bool MemoryRoom::has_lapsed(const Entry& entry) const {
  return now_ - entry.used_at > (entry.is_running && entry.bytes > kSlackBytes ? kRunningClaimLapses : kClaimLapses);
}

bool MemoryRoom::may_refuse(uint64_t bytes) const { return is_enforced_ && bytes > kSlackBytes; }

void MemoryRoom::sum_up(MonoTime now) {
  now_ = std::max(now_, now);
  uint64_t granted = 0, wanted = 0;
  in_slack_ = 0;
  for (const Entry& each : claims_) {
    if (has_lapsed(each)) continue;
    if (each.is_granted) (each.is_in_slack ? in_slack_ : granted) += each.bytes;
    if (!each.is_granted && wanted == 0) wanted = each.bytes + each.arrived;
  }
  granted_ = granted;
  wanted_ = granted == 0 ? wanted : 0;
}

MemoryRoom::Claim::Claim(std::shared_ptr<MemoryRoom> room) : room_(std::move(room)) {
  const std::lock_guard lock(room_->mutex_);
  entry_ = room_->claims_.emplace(room_->claims_.end());
}

MemoryRoom::Claim::~Claim() {
  const std::lock_guard lock(room_->mutex_);
  if (entry_->is_granted) room_->ended_bytes_ += entry_->bytes;
  room_->claims_.erase(entry_);
  room_->sum_up({});
}

MemoryRoom::Claim::Answer MemoryRoom::Claim::ask(uint64_t needed, uint64_t expected, MonoTime now) {
  MemoryRoom& room = *room_;
  const std::lock_guard lock(room.mutex_);
  Entry& own = *entry_;
  if (room.may_refuse(needed) && needed > room.ceiling_) return Answer::kRefused;
  room.now_ = std::max(room.now_, now);
  if (room.has_lapsed(own)) own.is_granted = false;  // others may have got its memory
  own.used_at = now;
  own.waits_to_grow = own.is_running = false;
  if (own.is_granted && needed <= own.bytes) return Answer::kGranted;
  expected = std::max(needed, expected);
  own.is_in_slack = false;
  if (!own.is_granted) {
    own.bytes = needed;
    // Thousands may wait, and ask often. So only the first of them walks through all claims, and measures.
    if (const std::optional<bool> fits = fits_behind_waiting(expected))
      return *fits ? grant(expected) : grant_from_slack(expected);
  }
  room.sum_up(now);
  return own.is_granted ? ask_for_more(needed) : ask_first(needed, expected, now);
}

MemoryRoom::Claim::Answer MemoryRoom::Claim::ask_for_rest(uint64_t rest, uint64_t arrived, MonoTime now) {
  {
    const std::lock_guard lock(room_->mutex_);
    entry_->arrived = arrived;
    if (entry_->is_granted && room_->may_refuse(rest) && !room_->fits(rest - kSlackBytes, rest))
      entry_->is_granted = false;
  }
  const Answer answer = ask(rest, rest, now);
  const std::lock_guard lock(room_->mutex_);
  entry_->is_running = answer == Answer::kGranted;
  return answer;
}

Status MemoryRoom::Claim::insist(uint64_t needed, uint64_t arrived, MonoTime now) {
  MemoryRoom& room = *room_;
  const std::lock_guard lock(room.mutex_);
  if (room.may_refuse(needed)) {
    const uint64_t measured = room.measure_();
    if (measured + needed > room.ceiling_ + room.granted_ + std::max(room.passing_, arrived)) return refusal(needed);
  }
  entry_->used_at = now;
  entry_->is_running = true;
  grant(needed);
  return {};
}

uint64_t MemoryRoom::Claim::granted() const {
  const std::lock_guard lock(room_->mutex_);
  return entry_->is_granted && !entry_->is_in_slack && !room_->has_lapsed(*entry_) ? entry_->bytes : 0;
}

std::optional<bool> MemoryRoom::Claim::fits_behind_waiting(uint64_t bytes) const {
  const MemoryRoom& room = *room_;
  uint64_t sum = room.measured_ + room.ended_bytes_ + room.granted_ + bytes;
  std::optional<bool> fits;
  for (auto each = room.claims_.begin(); each != entry_ && fits.value_or(true); ++each) {
    if (room.has_lapsed(*each) || (each->is_granted && !each->waits_to_grow)) continue;
    sum += each->bytes;
    fits = !each->is_granted && sum <= room.ceiling_;
  }
  return fits;
}

MemoryRoom::Claim::Answer MemoryRoom::Claim::grant(uint64_t bytes) {
  entry_->bytes = bytes;
  entry_->is_granted = true;
  room_->sum_up({});
  return Answer::kGranted;
}

MemoryRoom::Claim::Answer MemoryRoom::Claim::grant_from_slack(uint64_t bytes) {
  if (room_->in_slack_ + bytes > kSlackBytes) return Answer::kWait;
  entry_->is_in_slack = true;
  return grant(bytes);
}

MemoryRoom::Claim::Answer MemoryRoom::Claim::ask_first(uint64_t needed, uint64_t expected, MonoTime now) {
  MemoryRoom& room = *room_;
  Entry& own = *entry_;
  if (room.fits(room.granted_ + expected, expected)) return grant(expected);
  if (room.granted_ > 0) return own.least_measured = UINT64_MAX, grant_from_slack(expected);
  // It takes all the room, so that no other claim keeps it from growing.
  if (room.measured_ + needed <= room.ceiling_) return grant(room.ceiling_ - room.measured_);
  if (!room.may_refuse(needed)) return grant(needed);
  if (room.measured_ + kFallBytesMin <= own.least_measured) own.least_measured = room.measured_, own.fell_at = now;
  const bool will_fit = room.measured_ + needed <= room.ceiling_ + room.passing_ - std::min(room.passing_, own.arrived);
  return now - own.fell_at < (will_fit ? kPatienceWithPassing : kPatience) ? Answer::kWait : Answer::kRefused;
}

MemoryRoom::Claim::Answer MemoryRoom::Claim::ask_for_more(uint64_t needed) {
  MemoryRoom& room = *room_;
  // The measurement already has what the request has brought so far, which is up to a third of its claim.
  const uint64_t beside_measured = room.granted_ - entry_->bytes + needed - entry_->bytes / 3;
  if (!room.may_refuse(needed) || room.fits(beside_measured, needed - entry_->bytes)) return grant(needed);
  entry_->waits_to_grow = true;
  const auto holds = [&](const Entry& each) { return each.is_granted && !room.has_lapsed(each); };
  const bool one_will_end =
      std::ranges::any_of(room.claims_, [&](const Entry& each) { return holds(each) && !each.waits_to_grow; }) ||
      std::any_of(std::next(entry_), room.claims_.end(), holds);
  if (one_will_end) return Answer::kWait;
  // The others wait, so they take no more than the measurement has.
  entry_->waits_to_grow = false;
  return room.fits(needed - entry_->bytes / 3, needed) ? grant(needed) : Answer::kRefused;
}

bool MemoryRoom::Watch::look(MonoTime now) {
  next_look_ = now + kLookPause;
  if (has_stopped_) return true;
  const uint64_t measured = room_->measure();
  least_ = std::min(least_, measured);
  grown_ = measured - least_;
  return has_stopped_ = measured > room_->ceiling() && grown_ >= kSlackBytes;
}

}  // namespace flux
