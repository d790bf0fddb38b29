#include "node/lanes.h"

#include <algorithm>
#include <utility>

#include "api/limits.h"
#include "api/request_codec.h"
#include "base/probe.h"

namespace flux::node {
namespace {

constexpr size_t kHeldBytesMax = 4 * api::kGroupQueuedBytesMax;

Status was_passed() {
  return {ErrorCode::kPrecondition,
          "one of the keys moved to another group, and a later write of this connection took effect first; "
          "nothing was written"};
}

bool has_script(std::span<const api::Command> commands) {
  return std::ranges::any_of(commands, [](const auto& each) { return std::holds_alternative<api::Script>(each); });
}

// The keys of one slot move together.
bool has_one_slot(const api::DecodedRequest& request) {
  std::optional<Slot> slot;
  for (const api::Command& command : request.commands) {
    const api::CommandScope scope = api::scope_of(command);
    for (const api::KeyAccess& each : scope.keys()) {
      if (slot.value_or(api::slot_of(each.key)) != api::slot_of(each.key)) return false;
      slot = api::slot_of(each.key);
    }
  }
  return slot && request.keyspace.kind == api::KeyspaceKind::kHash;
}

}  // namespace

// A write may own the last reference to its connection. The order of a hash table differs from run to run, and the
// simulator needs connections to close in the same order.
Lanes::~Lanes() {
  lifetime_.end();
  std::map<uint64_t, Lane> in_order(std::make_move_iterator(lanes_.begin()), std::make_move_iterator(lanes_.end()));
}

bool Lanes::begin(uint64_t lane, uint64_t epoch, InLane& order, bool is_strict, size_t places) {
  Lane& state = lanes_[lane];
  const bool goes = state.held == nullptr && state.takes(epoch) && (is_strict || state.strict_until == 0);
  order = {.lane = lane, .place = state.next_place, .epoch = state.under_way == 0 ? 0 : epoch, .home = &home_};
  state.next_place += places;
  if (is_strict) state.strict_until = state.next_place;
  if (goes) state.epoch = epoch;
  if (!state.has_coordinated) state.group = 0;
  ++state.under_way;
  return goes;
}

void Lanes::end_with(const InLane& order, api::WriteDone& done) {
  done = [this, alive = lifetime_.watch(), lane = order.lane, place = order.place,
          done = std::move(done)](api::WriteReply&& reply) mutable {
    if (*alive) end(lane, reply.status.ok(), may_have_happened(reply.status) ? place : 0);
    done(std::move(reply));
  };
}

void Lanes::make_barrier(uint64_t lane, api::WriteDone& done) {
  ++barriers_[lane];
  done = [this, alive = lifetime_.watch(), lane, done = std::move(done)](api::WriteReply&& reply) mutable {
    if (*alive && --barriers_.at(lane) == 0) barriers_.erase(lane);
    done(std::move(reply));
  };
}

void Lanes::watch_wide(const InLane& order, api::KeyspaceRef keyspace, std::span<const api::Command> commands,
                       api::WriteDone& done) {
  const bool is_behind_wide = lanes_.at(order.lane).has_wide;
  if (!is_behind_wide && !WrittenKeys::may_be_wide(commands)) return;
  WrittenKeys keys(keyspace, commands);
  if (!is_behind_wide) {
    if (keys.is_wide()) lanes_.at(order.lane).has_wide = true, ++wide_lanes_;
    return;
  }
  // A group answers in the order of its log, so the refusal of an earlier write has come before this answer.
  done = [this, alive = lifetime_.watch(), order, keys = std::move(keys),
          done = std::move(done)](api::WriteReply&& reply) mutable {
    if (*alive && may_have_happened(reply.status)) note_passed(order, keys);
    done(std::move(reply));
  };
}

void Lanes::watch_scripts(const InLane& order, GroupId group, std::span<const api::Command> commands,
                          api::WriteDone& done) {
  if (!has_script(commands)) return;
  Lane& own = lanes_.at(order.lane);
  own.has_open_script = true;
  if (!std::exchange(own.has_wide, true)) ++wide_lanes_;
  if (order.place == 0) return;
  done = [this, alive = lifetime_.watch(), order, group, done = std::move(done)](api::WriteReply&& reply) mutable {
    if (*alive && may_have_happened(reply.status)) {
      Lane& state = lanes_.at(order.lane);
      const bool has_stayed = reply.status.ok() && reply.parts.empty() && reply.position.group == group;
      uint64_t& newest = has_stayed ? state.passed_in_group : state.passed_anywhere;
      newest = std::max(newest, order.place);
    }
    done(std::move(reply));
  };
}

void Lanes::note_passed(const InLane& order, const WrittenKeys& keys) {
  Lane& state = lanes_.at(order.lane);
  if (state.held == nullptr || state.held->begin()->first >= order.place) return;
  if (state.passed == nullptr) state.passed = std::make_unique<absl::flat_hash_map<size_t, uint64_t>>();
  for (const size_t hash : keys.hashes) (*state.passed)[hash] = std::max((*state.passed)[hash], order.place);
}

bool Lanes::is_passed(const Lane& state, const WaitingWrite& write) {
  api::DecodedRequest request;
  const uint64_t place = write.waiter.order.place;
  if (state.passed_anywhere > place) {
    FLUX_PROBE("a write that must follow all earlier ones has passed one");
    return true;
  }
  const bool may_be_passed = state.passed != nullptr || state.passed_in_group > place;
  if (!may_be_passed || !api::decode_one_request(write.request, request).ok() || request.is_run) return false;
  const WrittenKeys keys(request.keyspace, request.commands);
  const bool has_any_key = keys.has_range || (state.has_open_script && has_script(request.commands));
  const bool may_have_key_there = has_any_key || (keys.is_wide() && !has_one_slot(request));
  if (state.passed_in_group > place && may_have_key_there) {
    FLUX_PROBE("a script with undeclared keys has passed a write");
    return true;
  }
  if (state.passed == nullptr) return false;
  const auto is_later = [&](const auto& each) { return each.second > place; };
  if (has_any_key) return std::ranges::any_of(*state.passed, is_later);
  return keys.is_wide() && std::ranges::any_of(keys.hashes, [&](size_t hash) {
           const auto found = state.passed->find(hash);
           return found != state.passed->end() && is_later(*found);
         });
}

void Lanes::hold(WaitingWrite write, bool is_refused) {
  FLUX_PROBE("a write waits for earlier ones of its connection");
  if (held_bytes_ >= kHeldBytesMax) {
    return answer_later(loop_, std::move(write.waiter.done),
                        {.status = Status(ErrorCode::kOverloaded, "too many requests are waiting for a group")});
  }
  const InLane order = write.waiter.order;
  Lane& state = lanes_.at(order.lane);
  held_bytes_ += write.request.size();
  if (state.held == nullptr) state.held = std::make_unique<std::multimap<uint64_t, WaitingWrite>>();
  write.waiter.waits.set(api::Wait::kLane, loop_.now());
  state.held->emplace(order.place, std::move(write));
  if (is_refused) {
    state.was_refused = true;
    state.epoch = 0;  // nothing joins the writes that are still under way
  }
  end(order.lane, false);
}

void Lanes::end(uint64_t lane, bool has_succeeded, uint64_t taken) {
  const auto found = lanes_.find(lane);
  Lane& state = found->second;
  if (has_succeeded) state.succeeded = loop_.now();
  if (taken < state.strict_until) state.passed_anywhere = std::max(state.passed_anywhere, taken);
  if (--state.under_way > 0) return;
  if (state.held == nullptr) {
    if (state.has_wide) --wide_lanes_;
    return lanes_.erase(found);
  }
  // In another turn, because this may run inside a replica. Until then the task counts as under way.
  state.under_way = 1;
  loop_.post(lifetime_.guard([this, lane] { release(lane); }));
}

void Lanes::gather(Lane& state) {
  bool is_before = false;
  for (auto each = state.held->rbegin(); each != state.held->rend(); ++each) {
    WriteWaiter::Way& way = each->second.waiter.way;
    is_before = is_before || way == WriteWaiter::Way::kCoordinated;
    if (is_before && way == WriteWaiter::Way::kByLevel && host_.may_coordinate(each->second))
      way = WriteWaiter::Way::kCoordinated;
  }
}

void Lanes::release(uint64_t lane) {
  if (Lane& state = lanes_.at(lane); state.has_coordinated && state.held != nullptr && state.passed == nullptr)
    gather(state);
  GroupId group = kNoGroup;
  for (bool is_first = true;; is_first = false) {
    Lane& state = lanes_.at(lane);  // sending may have changed the table
    if (state.held == nullptr) break;
    // After a refusal, one write finds out whether the way is free again.
    const bool pauses = is_first && std::exchange(state.was_refused, false);
    const uint64_t epoch = pauses ? 0 : host_.epoch_of(state.held->begin()->second);
    if (!is_first && !state.takes(epoch)) break;
    const bool is_strict = state.held->begin()->first < state.strict_until;
    if (!is_strict && !is_first && state.strict_until != 0) break;
    if (!is_strict) state.strict_until = 0;
    // Its group was not known when the write came, or has changed since.
    const GroupId next = state.has_ordered || is_strict ? host_.destination_of(state.held->begin()->second) : kNoGroup;
    if (std::exchange(group, next) != next && !is_first) break;
    WaitingWrite write = std::move(state.held->extract(state.held->begin()).mapped());
    const bool must_fail = is_passed(state, write);
    if (state.held->empty()) state.held.reset(), state.passed.reset();
    if (state.held == nullptr && state.has_ordered && !state.has_coordinated) set_group(lane, group);
    held_bytes_ -= write.request.size();
    state.epoch = epoch;
    ++state.under_way;
    if (must_fail) {
      FLUX_PROBE("a later write has passed a write of several keys");
      answer_later(loop_, std::move(write.waiter.done), {.status = was_passed()});
      continue;
    }
    write.waiter.order.epoch = is_first ? 0 : epoch;
    write.waiter.deadline = std::max(write.waiter.deadline, state.succeeded + patience_.get());
    const bool is_late = write.waiter.deadline <= loop_.now();
    if (is_late) state.epoch = 0;
    pauses || is_late ? host_.send_after_pause(std::move(write)) : host_.send_now(std::move(write));
  }
  end(lane, false);
}

}  // namespace flux::node
