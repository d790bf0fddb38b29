#include "node/replica/wait_gate.h"

#include <algorithm>

#include "api/command_scope.h"
#include "base/planted.h"
#include "base/probe.h"
#include "types/table.h"

namespace flux::node {
namespace {

// A gateway of an older release names no offer with a blocked client's pop, which must not wait for itself.
bool may_be_blocking_pop(const api::Operation& operation) {
  constexpr std::string_view kNames[] = {"blmove",     "blmpop", "blpop",    "brpop",
                                         "brpoplpush", "bzmpop", "bzpopmax", "bzpopmin"};
  const types::Row* const row = types::find_row(operation.number);
  return row != nullptr && std::ranges::binary_search(kNames, row->name);
}

bool removes(const api::Command& command) {
  if (const auto* const copy = std::get_if<api::Copy>(&command)) return copy->remove_source;
  const auto* const operation = std::get_if<api::Operation>(&command);
  if (operation == nullptr) return std::holds_alternative<api::Delete>(command);
  return operation->has(api::Operation::kWrites) && !operation->has(api::Operation::kGrows);
}

}  // namespace

bool WaitGate::lets_pass(const api::WriteRequest& request, const WriteWaiter& waiter, MonoTime now) {
  if (!writes_.has_deferred() && !lanes_.empty()) lanes_.clear();
  if (!writes_.has_deferred() && !removals_.empty()) removals_.clear();
  newest_ = std::max(newest_, waiter.number);
  keys_.clear();
  for (const api::Command& command : request.commands) {
    const api::CommandScope scope = api::scope_of(command);
    for (const api::KeyAccess& each : scope.keys()) keys_.push_back(api::encoded_key(request.keyspace, each.key));
  }
  const auto* const lone = request.commands.size() == 1 ? std::get_if<api::Operation>(&request.commands[0]) : nullptr;
  const bool is_plain = request.offer == 0 && (lone == nullptr || !may_be_blocking_pop(*lone));
  const bool robs =
      !is_planted("pop_robs_waiter") && is_plain && std::ranges::any_of(request.commands, removes) && would_rob();
  const bool should_wait = is_plain ? robs || follows_removal() : waits_.must_follow(request.offer);
  const auto earlier = deferrals_.find(waiter.number);
  const MonoTime until = earlier != deferrals_.end() ? earlier->second.until : now + patience_;
  const uint64_t lane = waiter.order.lane;
  const auto first = lanes_.find(lane);
  const bool is_behind = first != lanes_.end() && first->second < waiter.number;
  if (!is_behind && (!should_wait || now >= until)) {
    waits_.settle(request.offer);
    // A move adds to its second key.
    if (keys_.size() > 1 || !std::ranges::all_of(request.commands, removes)) note_addition();
    return true;
  }
  FLUX_PROBE("a write lets a blocked client go first");
  if (!writes_.has_deferred()) tried_at_ = progress();
  // A pop may be tried before its elders only if it is the first of its connection.
  deferrals_[waiter.number] = {.until = until, .offer = is_behind ? 0 : request.offer};
  if (lane != 0 && !is_behind) lanes_[lane] = waiter.number;
  if (robs) removals_.insert(keys_.begin(), keys_.end());
  return false;
}

bool WaitGate::removes_awaited(const api::WriteRequest& request) const {
  return std::ranges::any_of(request.commands, [&](const api::Command& command) {
    if (!removes(command)) return false;
    const api::CommandScope scope = api::scope_of(command);
    return waits_.demand_at(api::encoded_key(request.keyspace, scope.keys().front().key)).has_waiters;
  });
}

bool WaitGate::would_rob() const {
  return std::ranges::any_of(keys_, [this](const std::string& key) {
    const WaitQueue::Demand demand = waits_.demand_at(key);
    if (demand.is_owed || !demand.has_waiters) return demand.is_owed;
    if (state_machine_.watched().has_changed()) return true;  // the offers are not made yet
    return demand.last_write != 0 && writes_.first_under_way() <= demand.last_write;
  });
}

// Without this, a steady flow of pushes would starve a removal.
bool WaitGate::follows_removal() const {
  return !removals_.empty() &&
         std::ranges::any_of(keys_, [this](const std::string& key) { return removals_.contains(key); });
}

// A write that was deferred goes behind some with higher numbers than its own.
void WaitGate::note_addition() {
  for (const std::string& key : keys_) waits_.note_write(key, newest_);
}

std::vector<WaitingWrite> WaitGate::take_deferred() {
  const bool gives_up = is_flooded();
  std::vector<WaitingWrite> writes = writes_.take_deferred();
  std::ranges::sort(writes, {}, [this](const WaitingWrite& write) {
    const uint64_t offer = deferrals_.at(write.waiter.number).offer;
    return std::pair(offer != 0 ? offer : UINT64_MAX, write.waiter.number);
  });
  for (auto& [number, deferral] : deferrals_) {
    deferral.is_current = false;
    if (gives_up) deferral.until = {};
  }
  return writes;
}

void WaitGate::forget_passed() {
  absl::erase_if(deferrals_, [](const auto& each) { return !each.second.is_current; });
}

}  // namespace flux::node
