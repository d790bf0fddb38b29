#include "kv/locks.h"

#include <algorithm>

#include "engine/family.h"

namespace flux::kv {

const HeldLock* Locks::find(const BatchId& id) const {
  const auto found = held_.find(id);
  return found != held_.end() ? &found->second : nullptr;
}

const HeldLock* Locks::holder_of(std::string_view key) const {
  if (const auto found = by_key_.find(key); found != by_key_.end()) return found->second;
  const auto has_key = [&](const api::KeyRange& range) { return engine::is_within(key, range.start, range.end); };
  for (const HeldLock* const lock : with_ranges_) {
    if (std::ranges::any_of(lock->ranges, has_key)) return lock;
  }
  return nullptr;
}

void Locks::for_each_holder(std::string_view low, std::string_view high,
                            absl::FunctionRef<void(const HeldLock&)> visit) const {
  const auto is_inside = [&](const std::string& key) { return engine::is_within(key, low, high); };
  const auto overlaps = [&](const api::KeyRange& range) { return overlap(range, low, high); };
  for (const auto& [id, lock] : held_) {
    if (std::ranges::any_of(lock.keys, is_inside) || std::ranges::any_of(lock.ranges, overlaps)) visit(lock);
  }
}

Version Locks::oldest_version() const {
  Version oldest(UINT64_MAX);
  for (const auto& [id, lock] : held_) oldest = std::min(oldest, lock.version);
  return oldest;
}

const HeldLock& Locks::add(HeldLock lock) {
  HeldLock& held =
      held_.try_emplace(lock.id, HeldLock{.id = lock.id, .age = lock.age, .version = lock.version}).first->second;
  for (std::string& key : lock.keys) {
    const size_t before = by_key_.size();
    by_key_.emplace_hint(by_key_.end(), key, &held);  // a coordinator sends its keys in order
    if (by_key_.size() > before) held.keys.push_back(std::move(key));
  }
  if (held.ranges.empty() && !lock.ranges.empty()) with_ranges_.push_back(&held);
  for (api::KeyRange& range : lock.ranges) {
    if (std::ranges::find(held.ranges, range) == held.ranges.end()) held.ranges.push_back(std::move(range));
  }
  return held;
}

void Locks::remove(const BatchId& id) {
  const auto found = held_.find(id);
  if (found == held_.end()) return;
  if (held_.size() == 1) return clear();
  for (const std::string& key : found->second.keys) by_key_.erase(key);
  std::erase(with_ranges_, &found->second);
  held_.erase(found);
}

void Locks::clear() {
  held_.clear();
  by_key_.clear();
  with_ranges_.clear();
}

HeldLock lock_of(const Lock& step, Version version) {
  HeldLock lock{.id = step.id, .age = step.age, .version = version, .keys = {}, .ranges = step.ranges};
  for (const WantedKey& each : step.keys) lock.keys.push_back(each.key);
  return lock;
}

}  // namespace flux::kv
