// A range of keys without the special cases of etcd's notation.
#pragma once

#include <algorithm>
#include <string>

#include "types/etcd/records.h"

namespace flux::server::etcd {

struct Interval {
  std::string start;
  std::string end;  // excluded; empty: none

  static Interval of(types::etcd::Range range) {
    std::string start(range.key);
    return {start, range.is_open() ? "" : range.is_single() ? start + '\0' : std::string(range.end)};
  }
  // Points into this object.
  types::etcd::Range range() const { return {start, end.empty() ? types::etcd::Range::kNoEnd : end}; }

  auto operator<=>(const Interval&) const = default;
  bool is_empty() const { return !reaches_beyond(start); }
  bool reaches_beyond(std::string_view key) const { return end.empty() || key < end; }
  bool covers(const Interval& other) const {
    return start <= other.start && (end.empty() || (!other.end.empty() && other.end <= end));
  }
  bool overlaps(const Interval& other) const { return reaches_beyond(other.start) && other.reaches_beyond(start); }
  void extend(const Interval& other) {
    if (other.start < start) start = other.start;
    if (!end.empty() && other.reaches_beyond(end)) end = other.end;
  }
};

}  // namespace flux::server::etcd
