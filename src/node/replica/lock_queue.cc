#include "node/replica/lock_queue.h"

#include <algorithm>

#include "api/command_scope.h"

namespace flux::node {
namespace {

constexpr kv::Age kOldest{};
constexpr kv::Age kYoungest{.time = UINT64_MAX, .group = {}};

// A hand-over must not starve behind transactions that come again and again, so it is the oldest of all.
Footprint footprint_of_shard_change(const api::ShardChange& change) {
  Footprint footprint{.age = kOldest, .is_only_against_locks = true};
  const bool is_import = change.bytes.starts_with(static_cast<char>(kv::ShardCommand(kv::Import()).index() + 1));
  if (is_import) return footprint;  // it is large
  const Result<kv::ShardCommand> command = kv::decode_shard_command(change.bytes);
  if (!command.ok()) return footprint;
  // A slow script relies on its latches, so an eviction waits for them like any other deletion.
  if (const auto* const evict = std::get_if<kv::Evict>(&*command)) {
    footprint = {};
    for (const kv::Evict::Victim& victim : evict->victims) footprint.keys.push_back(victim.encoded_key);
  }
  if (const auto* const config = std::get_if<kv::ApplyConfig>(&*command)) {
    for (const kv::ShardCut& cut : config->cuts) {
      if (cut.kind != kv::ShardCut::Kind::kOwn) footprint.ranges.push_back({cut.start, cut.end});
    }
    if (!footprint.ranges.empty()) footprint.ranges.push_back({std::string(index::kClaimPrefix), {}});
  }
  const auto* const repair = std::get_if<kv::RepairClock>(&*command);
  if (repair != nullptr && repair->raise_to == Version()) footprint.ranges.emplace_back();
  return footprint;
}

}  // namespace

Footprint Footprint::of(const api::DecodedRequest& request) {
  Footprint footprint;
  for (const api::Command& command : request.commands) {
    if (const auto* const change = std::get_if<api::ShardChange>(&command)) return footprint_of_shard_change(*change);
    const api::CommandScope scope = api::scope_of(command);
    for (const api::KeyAccess& each : scope.keys())
      footprint.keys.push_back(api::encoded_key(request.keyspace, each.key));
    if (scope.kind == api::CommandScope::Kind::kRange) {
      footprint.ranges.push_back({std::string(scope.start), std::string(scope.end)});
    }
  }
  return footprint;
}

Footprint Footprint::of(const kv::Lock& step) {
  Footprint footprint{.keys = {}, .ranges = step.ranges, .batch = step.id, .age = step.age};
  for (const kv::WantedKey& each : step.keys) footprint.keys.push_back(each.key);
  return footprint;
}

void LockQueue::begin_entry() {
  granted_.clear();
  released_.clear();
}

const kv::HeldLock* LockQueue::holder_of(std::string_view key) const {
  if (const kv::HeldLock* const granted = granted_.holder_of(key)) return granted;
  const kv::HeldLock* const held = state_machine_.locks().holder_of(key);
  return held != nullptr && !is_released(held->id) ? held : nullptr;
}

LockQueue::Conflicts LockQueue::conflicts_of(const Footprint& footprint, uint64_t number) const {
  const auto arrival = arrivals_.find(number);
  const kv::Age age = footprint.age.value_or(arrival != arrivals_.end() ? arrival->second.age : kYoungest);
  Conflicts conflicts;
  bool meets = false;
  // An aborted attempt has the age of the next one.
  const auto meet_holder = [&](const kv::HeldLock& holder) {
    if (holder.id == footprint.batch || is_released(holder.id)) return;
    meets = true;
    if (holder.age >= age) conflicts.to_wound.insert(holder.id);
  };
  const auto meet_ranges = [&](std::string_view low, std::string_view high) {
    for (const WaitingRange& each : waiting_ranges_) {
      if (each.age < age && (footprint.batch || !each.is_only_against_locks) && kv::overlap(each.range, low, high))
        meets = true;
    }
  };
  for (const std::string& key : footprint.keys) {
    if (const kv::HeldLock* const holder = holder_of(key)) meet_holder(*holder);
    if (const auto waiter = waiting_keys_.find(key); waiter != waiting_keys_.end() && waiter->second < age)
      meets = true;
    if (!waiting_ranges_.empty()) meet_ranges(key, key + '\0');
    if (std::exchange(meets, false)) conflicts.keys.push_back(key);
  }
  for (const api::KeyRange& range : footprint.ranges) {
    state_machine_.locks().for_each_holder(range.start, range.end, meet_holder);
    granted_.for_each_holder(range.start, range.end, meet_holder);
    meet_ranges(range.start, range.end);
    for (auto waiter = waiting_keys_.lower_bound(range.start);
         !meets && waiter != waiting_keys_.end() && kv::before_end(waiter->first, range.end); ++waiter) {
      meets = waiter->second < age;
    }
  }
  conflicts.any = meets || !conflicts.keys.empty();
  return conflicts;
}

MonoTime LockQueue::add_waiter(const Footprint& footprint, uint64_t number, MonoTime now) {
  const auto [place, is_new] = arrivals_.try_emplace(number);
  Arrival& arrival = place->second;
  if (is_new) arrival = {.age = footprint.age ? *footprint.age : state_machine_.transactions().next_age(), .at = now};
  for (const std::string& key : footprint.keys) {
    kv::Age& oldest = waiting_keys_.try_emplace(key, arrival.age).first->second;
    oldest = std::min(oldest, arrival.age);
  }
  for (const api::KeyRange& range : footprint.ranges) {
    waiting_ranges_.push_back(
        {.range = range, .age = arrival.age, .is_only_against_locks = footprint.is_only_against_locks});
  }
  return arrival.at;
}

void LockQueue::take_waiters(std::vector<WaitingWrite>& writes) {
  forget_footprints();
  std::multimap<kv::Age, WaitingWrite> by_age;
  kv::Age newest_in_lanes;
  for (WaitingWrite& write : writes) {
    const auto arrival = arrivals_.find(write.waiter.number);
    kv::Age age = arrival != arrivals_.end() ? arrival->second.age : kYoungest;
    if (write.waiter.order.lane != 0) age = newest_in_lanes = std::max(age, newest_in_lanes);
    by_age.emplace(age, std::move(write));
  }
  writes.clear();
  for (auto& [age, write] : by_age) writes.push_back(std::move(write));
}

void LockQueue::forget_footprints() {
  waiting_keys_.clear();
  waiting_ranges_.clear();
}

}  // namespace flux::node
