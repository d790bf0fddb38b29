#include "server/etcd/watch_index.h"

namespace flux::server::etcd {
namespace {

std::string shared_prefix(const Interval& keys) {
  const auto& [start, end] = keys;
  auto size = static_cast<size_t>(std::ranges::mismatch(start, end).in1 - start.begin());
  // This is how clients ask for a prefix: they count its last byte up.
  if (size < start.size() && size + 1 == end.size() &&
      static_cast<uint8_t>(end[size]) == static_cast<uint8_t>(start[size]) + 1)
    ++size;
  return start.substr(0, size);
}

}  // namespace

void WatchIndex::add(const Interval& keys, Member member) {
  const auto [filed, is_new] = by_prefix_.try_emplace(shared_prefix(keys));
  if (is_new) ++lengths_[filed->first.size()];
  filed->second[keys].members.insert(member);
}

void WatchIndex::remove(const Interval& keys, Member member) {
  const auto filed = by_prefix_.find(shared_prefix(keys));
  const auto watchers = filed->second.find(keys);
  watchers->second.members.erase(member);
  if (watchers->second.members.empty()) filed->second.erase(watchers);
  if (!filed->second.empty()) return;
  if (const size_t length = filed->first.size(); --lengths_[length] == 0) lengths_.erase(length);
  by_prefix_.erase(filed);
}

void WatchIndex::visit(std::string_view key, uint64_t round, Visit visit) {
  for (const auto& [length, count] : lengths_) {
    if (length > key.size()) return;
    const auto filed = by_prefix_.find(absl::string_view(key.data(), length));
    if (filed == by_prefix_.end()) continue;
    for (auto& [keys, watchers] : filed->second) {
      if (key < keys.start) break;
      if (keys.reaches_beyond(key) && std::exchange(watchers.round, round) != round)
        std::ranges::for_each(watchers.members, visit);
    }
  }
}

void WatchIndex::visit_overlapping(const Interval& keys, Visit visit) const {
  for (const auto& [prefix, intervals] : by_prefix_) {
    for (const auto& [own, watchers] : intervals) {
      if (own.overlaps(keys)) std::ranges::for_each(watchers.members, visit);
    }
  }
}

}  // namespace flux::server::etcd
