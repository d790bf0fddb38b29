#include "base/memory_room.h"

#include <fmt/core.h>

#include <algorithm>

namespace flux {
namespace {

constexpr Micros kClaimLapses = Millis(10'000);
// Evictions and the ends of earlier requests free memory within this time, if they do at all.
constexpr Micros kPatience = Millis(1'000);
constexpr Micros kPatienceWithPassing = Millis(30'000);
constexpr uint64_t kFallBytesMin = 1_MiB;
constexpr Micros kLookPause = Millis(2);
constexpr uint64_t kGrownBytesMin = 8_MiB;

}  // namespace

void MemoryRoom::note_measured(uint64_t bytes, uint64_t passing, MonoTime now) {
  const std::lock_guard lock(mutex_);
  measured_ = bytes;
  passing_ = passing;
  ended_bytes_ = 0;
  sum_up(now);
}

bool MemoryRoom::take(uint64_t bytes) {
  if (ceiling_ == UINT64_MAX) return true;
  const std::lock_guard lock(mutex_);
  if (!fits(granted_ + bytes)) return false;
  ended_bytes_ += bytes;
  return true;
}

Status MemoryRoom::refusal(uint64_t bytes) {
  return {ErrorCode::kOutOfMemory,
          fmt::format("the request needs at least {} MiB for a moment, which 'max-memory' does not leave; "
                      "do less at once, delete some data, or raise the limit",
                      (bytes + 1_MiB - 1) / 1_MiB)};
}

bool MemoryRoom::fits(uint64_t bytes) {
  if (measured_ + ended_bytes_ + bytes <= ceiling_) return true;
  measured_ = measure_();
  ended_bytes_ = 0;
  return measured_ + bytes <= ceiling_;
}

bool MemoryRoom::has_lapsed(const Entry& entry) const { return now_ - entry.used_at > kClaimLapses; }

void MemoryRoom::sum_up(MonoTime now) {
  now_ = std::max(now_, now);
  uint64_t granted = 0, wanted = 0;
  for (const Entry& each : claims_) {
    if (has_lapsed(each)) continue;
    if (each.is_granted) granted += each.bytes;
    if (!each.is_granted && wanted == 0) wanted = each.bytes;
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
  if (room.is_enforced_ && needed > room.ceiling_) return Answer::kRefused;
  if (room.has_lapsed(own)) own.is_granted = false;  // others may have got its memory
  own.used_at = now;
  own.waits_to_grow = false;
  if (own.is_granted && needed <= own.bytes) return Answer::kGranted;
  if (!own.is_granted) own.bytes = needed;
  room.sum_up(now);
  return own.is_granted ? ask_for_more(needed) : ask_first(needed, std::max(needed, expected), now);
}

MemoryRoom::Claim::Answer MemoryRoom::Claim::grant(uint64_t bytes) {
  entry_->bytes = bytes;
  entry_->is_granted = true;
  room_->sum_up({});
  return Answer::kGranted;
}

MemoryRoom::Claim::Answer MemoryRoom::Claim::ask_first(uint64_t needed, uint64_t expected, MonoTime now) {
  MemoryRoom& room = *room_;
  Entry& own = *entry_;
  const auto waits = [&](const Entry& each) {
    return (!each.is_granted || each.waits_to_grow) && !room.has_lapsed(each);
  };
  if (std::any_of(room.claims_.begin(), entry_, waits)) return Answer::kWait;
  if (room.fits(room.granted_ + expected)) return grant(expected);
  if (room.granted_ > 0) return own.least_measured = UINT64_MAX, Answer::kWait;
  // It takes all the room, so that no other claim keeps it from growing.
  if (room.measured_ + needed <= room.ceiling_) return grant(room.ceiling_ - room.measured_);
  if (!room.is_enforced_) return grant(needed);
  if (room.measured_ + kFallBytesMin <= own.least_measured) own.least_measured = room.measured_, own.fell_at = now;
  const bool will_fit = room.measured_ + needed <= room.ceiling_ + room.passing_;
  return now - own.fell_at < (will_fit ? kPatienceWithPassing : kPatience) ? Answer::kWait : Answer::kRefused;
}

MemoryRoom::Claim::Answer MemoryRoom::Claim::ask_for_more(uint64_t needed) {
  MemoryRoom& room = *room_;
  // The measurement already has what the request has brought so far, which is up to a third of its claim.
  const uint64_t beside_measured = room.granted_ - entry_->bytes + needed - entry_->bytes / 3;
  if (!room.is_enforced_ || room.fits(beside_measured)) return grant(needed);
  entry_->waits_to_grow = true;
  const auto holds = [&](const Entry& each) { return each.is_granted && !room.has_lapsed(each); };
  const bool one_will_end =
      std::ranges::any_of(room.claims_, [&](const Entry& each) { return holds(each) && !each.waits_to_grow; }) ||
      std::any_of(std::next(entry_), room.claims_.end(), holds);
  return one_will_end ? Answer::kWait : Answer::kRefused;
}

bool MemoryRoom::Watch::look(MonoTime now) {
  next_look_ = now + kLookPause;
  if (has_stopped_) return true;
  const uint64_t measured = room_->measure();
  least_ = std::min(least_, measured);
  grown_ = measured - least_;
  return has_stopped_ = measured > room_->ceiling() && grown_ >= kGrownBytesMin;
}

}  // namespace flux
