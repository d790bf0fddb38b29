#include "raft/log_marks.h"

#include <algorithm>

namespace flux::raft {
namespace {

constexpr Micros kMarkEvery = Millis(1);
// Above the number that thinning leaves after years.
constexpr size_t kMarksMax = 512;
constexpr int kAgeToGap = 8;

}  // namespace

void LogMarks::mark(Index index, MonoTime now) {
  if (marks_.size() >= kMarksMax) {
    size_t kept = 1;
    for (size_t i = 1; i < marks_.size(); ++i) {
      const MonoTime next = i + 1 < marks_.size() ? marks_[i + 1].at : now;
      if ((next - marks_[kept - 1].at) * kAgeToGap > now - next) marks_[kept++] = marks_[i];
    }
    marks_.resize(kept);
  }
  marks_.push_back({.first = index, .at = now, .bytes_before = bytes_});
  next_mark_at_ = now + kMarkEvery;
}

Lag LogMarks::lag_behind(Index has, MonoTime now) const {
  if (marks_.empty() || has >= last_) return {};
  const auto next = std::ranges::upper_bound(marks_, has + 1, {}, &Mark::first);
  // The sizes of older entries are not known, so the average of this term stands for them.
  const bool is_older = next == marks_.begin();
  const Mark& from = is_older ? *next : *std::prev(next);
  const Mark to =
      is_older || next == marks_.end() ? Mark{.first = last_ + 1, .at = now, .bytes_before = bytes_} : *next;
  const uint64_t average = (to.bytes_before - from.bytes_before) / (to.first - from.first);
  return {.entries = last_ - has,
          .bytes = bytes_ - to.bytes_before + average * (to.first - (has + 1)),
          .age = std::max(Micros(0), now - from.at)};
}

}  // namespace flux::raft
