#include "index/ranges.h"

#include <algorithm>

namespace flux::index {

Ranges unite(std::vector<api::KeyRange> ranges) {
  std::ranges::sort(ranges, {}, &api::KeyRange::start);
  Ranges united;
  for (api::KeyRange& range : ranges) {
    if (range.start >= range.end) continue;
    if (united.empty() || united.back().end < range.start) {
      united.push_back(std::move(range));
    } else if (united.back().end < range.end) {
      united.back().end = std::move(range.end);
    }
  }
  return united;
}

Ranges subtract(const Ranges& from, const Ranges& taken) {
  Ranges left;
  for (api::KeyRange range : from) {
    auto hole = std::ranges::upper_bound(taken, range.start, {}, &api::KeyRange::end);
    for (; hole != taken.end() && hole->start < range.end; ++hole) {
      if (range.start < hole->start) left.push_back({range.start, hole->start});
      range.start = hole->end;
    }
    if (range.start < range.end) left.push_back(std::move(range));
  }
  return left;
}

bool contains(const Ranges& ranges, std::string_view bytes) {
  const auto found = std::ranges::partition_point(ranges, [bytes](const auto& each) { return each.end <= bytes; });
  return found != ranges.end() && found->start <= bytes;
}

}  // namespace flux::index
