// How long the entries of a log have taken to apply, since the start of the process. It takes constant memory, so it
// knows recent entries to a quarter of a second, and older ones less well.
//
// Not thread-safe.
#pragma once

#include <algorithm>
#include <vector>

#include "base/types.h"

namespace flux::node {

class WorkMarks {
 public:
  // Returns true if mark() is due.
  bool add(Micros time) { return (total_ += time) - marks_.back().total >= kWorkOfMark; }
  // All work so far belongs to the entries up to `index`.
  void mark(Index index) {
    marks_.push_back({.index = std::max(index, marks_.back().index), .total = total_});
    if (marks_.size() < kMarksMax) return;
    // The older half loses each second mark.
    for (size_t i = 1; i < kMarksMax / 4; ++i) marks_[i] = marks_[2 * i];
    marks_.erase(marks_.begin() + kMarksMax / 4, marks_.begin() + kMarksMax / 2);
  }
  // The work of the entries in (after, through].
  Micros between(Index after, Index through) const {
    return through > after ? up_to(through) - up_to(after) : Micros(0);
  }

 private:
  static constexpr Micros kWorkOfMark = Millis(250);
  static constexpr size_t kMarksMax = 512;
  struct Mark {
    Index index;
    Micros total{0};
  };
  Micros up_to(Index index) const {
    return std::prev(std::ranges::upper_bound(marks_, index, {}, &Mark::index))->total;
  }

  std::vector<Mark> marks_ = {Mark()};  // ascending
  Micros total_{0};
};

}  // namespace flux::node
