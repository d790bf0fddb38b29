// The part of the stage that deals with transactions over groups: their steps, and the requests that wait for them.
#include <algorithm>

#include "api/elements.h"
#include "base/probe.h"
#include "node/replica/script_stage.h"

namespace flux::node {
namespace {

// See kv::Lock::gives_up.
constexpr Micros kLockGivesUpAfter = Millis(200);
// A retry copies the request twice, on the loop. The end of a lock does not wait for this pause.
constexpr Micros kRetryPausePerMiB = Millis(10);
constexpr Micros kCrossingRemembered = Millis(1'000);
constexpr size_t kCrossingTextsMax = 1'000;

bool reads_any_key(const api::Command& command) {
  const auto* const operation = std::get_if<api::Operation>(&command);
  return operation != nullptr && operation->has(api::Operation::kReadsAnyKey);
}

}  // namespace

// No script can run behind a Finish in the same entry, so the steps come last.
std::vector<WaitingWrite> ScriptStage::stage_steps(Batch& batch, std::vector<WaitingWrite> steps) {
  is_locking_ = true;
  std::vector<WaitingWrite> later, next;
  for (WaitingWrite& write : steps) {
    const kv::Step step = kv::step_of(write.request).value();  // check_proposal() has decoded it
    if (const auto* const lock = std::get_if<kv::Lock>(&step)) {
      state_machine_.transactions().note_age(lock->age);
      locks_.add_waiter({.age = lock->age}, write.waiter.number, batch.began);
      next.push_back(std::move(write));
    } else if (!stage_end(batch, write, step)) {
      later.push_back(std::move(write));
    }
  }
  if (!steps.empty()) batch.speculation.give_up();
  // The latches of a slow script are among the waiters, so these stay until it has ended.
  if (locks_.has_released() && running_ == nullptr && writes_.has_latched()) {
    std::vector<WaitingWrite> waiters = writes_.take_latched();
    std::ranges::move(next, std::back_inserter(waiters));
    next = std::move(waiters);
    latched_lanes_.clear();
    locks_.take_waiters(next);
  }
  bool is_open = true;
  for (WaitingWrite& write : next) {
    is_open = is_open &&
              (api::is_txn_step(write.request) ? stage_lock(batch, write) : stage(batch, write.request, write.waiter));
    if (!is_open) later.push_back(std::move(write));
  }
  for (const WriteWaiter& waiter : batch.staged.asked.waiters) locks_.forget_age(waiter.number);
  if (later.empty() && !writes_.has_latched() && !writes_.has_gathered()) locks_.forget_ages();
  is_locking_ = locks_.has_locks() || writes_.has_latched() || coordinator_.count() > 0;
  return later;
}

bool ScriptStage::stage_end(Batch& batch, WaitingWrite& write, const kv::Step& step) {
  const auto* const decide = std::get_if<kv::Decide>(&step);
  if (decide == nullptr) {
    if (!batch.add(write.request, write.waiter, write.request)) return false;
    if (const auto* const finish = std::get_if<kv::Finish>(&step)) locks_.release(finish->id);
    return true;
  }
  const std::optional<size_t> reply_bytes = coordinator_.decided_bytes(decide->id);
  if (!reply_bytes) return refuse(write.waiter, {ErrorCode::kUnavailable, "the batch was aborted"});
  if (batch.staged.entry.size() + write.request.size() + *reply_bytes > api::kEntryBytesMax) return false;
  batch.add(write.request, write.waiter, write.request);
  locks_.release(decide->id);
  for (auto& [waiter, logged] : coordinator_.take_decided(decide->id)) {
    batch.add({}, waiter, kv::Evaluation{std::move(logged.request), std::move(logged.reply)});
  }
  return true;
}

bool ScriptStage::stage_lock(Batch& batch, WaitingWrite& write) {
  const kv::Lock lock = std::get<kv::Lock>(kv::step_of(write.request).value());
  if (locks_.is_released(lock.id)) return refuse(write.waiter, {ErrorCode::kCancelled, "the batch was aborted"});
  const Footprint footprint = Footprint::of(lock);
  const auto has_latch = [this](const std::string& key) { return latches_all_ || latches_.contains(key); };
  if (running_ != nullptr && (!footprint.ranges.empty() || std::ranges::any_of(footprint.keys, has_latch))) {
    writes_.add_latched(std::move(write));
    return true;
  }
  if (wait_for_locks(footprint, write.request, write.waiter, lock.gives_up)) return true;
  batch.speculation.give_up();
  if (!batch.add(write.request, write.waiter, write.request)) return false;
  locks_.grant(lock);
  return true;
}

bool ScriptStage::wait_for_locks(const Footprint& footprint, std::string_view bytes, WriteWaiter& waiter,
                                 bool gives_up) {
  const uint64_t lane = waiter.order.lane;
  const bool is_behind = lane != 0 && (latched_lanes_.contains(lane) || coordinator_.has_lane(lane));
  const LockQueue::Conflicts conflicts = locks_.conflicts_of(footprint, waiter.number);
  if (!conflicts.any && !is_behind) return false;
  const MonoTime now = host_.loop().now();
  if (now >= end_of_patience(waiter, host_)) {
    locks_.forget_age(waiter.number);
    return refuse(waiter, locked_for_too_long());
  }
  FLUX_PROBE("a request waits for a lock");
  for (const kv::BatchId& holder : conflicts.to_wound) resolver_.push(holder, true);
  if (gives_up && now - locks_.add_waiter({.age = footprint.age}, waiter.number, now) >= kLockGivesUpAfter) {
    locks_.forget_age(waiter.number);
    waiter.slot.free();
    answer_later(host_.loop(), std::move(waiter.done),
                 {.results = {{.code = ErrorCode::kTimeout, .value = api::write_strings(conflicts.keys)}}});
    return true;
  }
  // A write that only follows its connection has no footprint yet: one lock must not spread to the keys of others.
  conflicts.any ? locks_.add_waiter(footprint, waiter.number, now) : locks_.add_waiter({}, waiter.number, now);
  if (lane != 0) latched_lanes_.insert(lane);
  waiter.waits.set(api::Wait::kLock, now);
  retry_not_before_ = std::max(retry_not_before_, now + kRetryPausePerMiB * static_cast<int64_t>(bytes.size() / 1_MiB));
  writes_.add_latched({.request = std::string(bytes), .waiter = std::move(waiter)});
  return true;
}

void ScriptStage::retry_locked() {
  if (running_ != nullptr || !writes_.has_latched() || host_.loop().now() < retry_not_before_) return;
  std::vector<WaitingWrite> waiters = writes_.take_latched();
  latched_lanes_.clear();
  locks_.take_waiters(waiters);
  writes_.retry_first(std::move(waiters));
}

bool ScriptStage::needs_coordinator(const api::DecodedRequest& request) {
  if (request.has_scripts) {
    if (crossing_texts_.empty()) return false;
    const auto crossing = crossing_texts_.find(text_id_of(request));
    return crossing != crossing_texts_.end() && host_.loop().now() < crossing->second;
  }
  if (request.session.client != 0 || std::ranges::none_of(request.commands, reads_any_key)) return false;
  const api::KeyRange all = api::keyspace_range(request.keyspace);
  return locks_.has_locks() || !state_machine_.serves(all.start, all.end);
}

// A run that fails spoils the speculation for the rest of its entry. So the next calls of the script are not tried.
void ScriptStage::note_crossing_script() {
  if (crossing_texts_.size() >= kCrossingTextsMax) crossing_texts_.clear();
  if (std::string id = text_id_of(request_); !id.empty()) {
    crossing_texts_[std::move(id)] = host_.loop().now() + kCrossingRemembered;
  }
}

bool ScriptStage::pass_to_coordinator(std::string_view bytes, WriteWaiter& waiter) {
  FLUX_PROBE("a request of one group turns out to need a transaction over groups");
  is_locking_ = true;
  locks_.forget_age(waiter.number);
  coordinator_.add({.request = std::string(bytes), .waiter = std::move(waiter)});
  return true;
}

}  // namespace flux::node
