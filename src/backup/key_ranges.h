// A set of encoded keys that consists of ranges. A value type.
#pragma once

#include <algorithm>
#include <map>
#include <string>
#include <vector>

#include "api/keyspace.h"

namespace flux::backup {

// Every encoded key lies before it.
inline const std::string kKeysEnd = "\xFF";

inline api::KeyRange bounded(std::string_view start, std::string_view end) {
  return {.start = std::string(start), .end = end.empty() ? kKeysEnd : std::string(end)};
}

// REQUIRES: both are bounded.
inline api::KeyRange overlap(const api::KeyRange& a, const api::KeyRange& b) {
  return {.start = std::max(a.start, b.start), .end = std::min(a.end, b.end)};
}

class KeyRanges {
 public:
  // Adds a bounded range. Returns its parts that were not in the set, in order.
  std::vector<api::KeyRange> add(const api::KeyRange& range) {
    std::vector<api::KeyRange> added;
    std::string from = range.start;
    for (auto next = starts_.upper_bound(from); next != starts_.end() && next->second < range.end; ++next) {
      if (from < next->second) added.push_back({from, next->second});
      from = next->first;
    }
    if (from < range.end) added.push_back({from, range.end});
    for (const api::KeyRange& part : added) starts_[part.end] = part.start;
    return added;
  }

 private:
  std::map<std::string, std::string> starts_;  // by the ends. Invariant: no two ranges overlap
};

}  // namespace flux::backup
