#include "server/resp/nodes/commit_order.h"

#include <algorithm>
#include <utility>

#include "base/planted.h"
#include "base/portion.h"
#include "base/probe.h"

namespace flux::server::resp {
namespace {

// Less than the patience of the node that asks.
constexpr Micros kProgramPatience = Millis(300);
// Above it, the messages leave without waiting for others.
constexpr size_t kHeldMessagesBytesMax = 64_MiB;

}  // namespace

CommitOrder::CommitOrder(env::Loop& loop, OtherDoors& doors, PubSub& pubsub)
    : loop_(loop), doors_(doors), pubsub_(pubsub), questions_(loop, [this](NodeId node, env::Task answered) {
        if (node != kNobody)
          return doors_.confirm(node, DoorRequest::kPrograms,
                                [answered = std::move(answered)](bool) mutable { answered(); });
        await_programs([this, answered = std::move(answered)]() mutable { loop_.post(std::move(answered)); });
      }) {}

uint64_t CommitOrder::open_program() {
  const std::lock_guard lock(mutex_);
  return *open_.insert(open_.end(), ++programs_);
}

void CommitOrder::end_program(uint64_t program) {
  const std::lock_guard lock(mutex_);
  open_.erase(program);
  if (std::exchange(is_awaited_, false)) loop_.post([this] { answer_about_programs(); });
}

void CommitOrder::await_programs(env::Task done) {
  std::unique_lock lock(mutex_);
  program_waiters_.push_back({.through = programs_, .until = loop_.now() + kProgramPatience, .done = std::move(done)});
  lock.unlock();
  answer_about_programs();
}

// A program that was awaited in vain counts no longer. Otherwise one group without a leader would slow all messages.
void CommitOrder::answer_about_programs() {
  while (!program_waiters_.empty()) {
    Waiter& first = program_waiters_.front();
    {
      const std::lock_guard lock(mutex_);
      const auto awaited_end = open_.upper_bound(first.through);
      is_awaited_ = awaited_end != open_.begin() && loop_.now() < first.until;
      if (is_awaited_) return patience_.start(first.until - loop_.now(), [this] { answer_about_programs(); });
      open_.erase(open_.begin(), awaited_end);
    }
    env::Task done = std::move(first.done);
    program_waiters_.pop_front();
    done();
  }
  patience_.cancel();
}

void CommitOrder::hold(CommittedMessage committed) {
  const Version place = is_planted("messages_leave_commit_order") ? Version() : committed.commit;
  loop_.post([this, place, message = std::make_shared<const Message>(std::move(committed.message))] {
    held_bytes_ += message->cost();
    held_.emplace(place, Held{.number = ++arrivals_, .message = message});
    if (held_bytes_ > waiting_budget(kHeldMessagesBytesMax)) release(arrivals_);
    if (!std::exchange(is_asking_, true)) loop_.post([this] { ask(); });
  });
}

void CommitOrder::give_up() {
  ++detours_;
  loop_.post([this] {
    release(arrivals_);
    --detours_;
  });
}

void CommitOrder::pass(MessagePtr message) {
  if (detours_ == 0) return pubsub_.publish_soon(message);
  ++detours_;
  loop_.post([this, message = std::move(message)] {
    pubsub_.publish_soon(message);
    --detours_;
  });
}

void CommitOrder::ask() {
  is_asking_ = !held_.empty();
  if (!is_asking_) return;
  questions_.add(kNobody);
  for (const NodeId node : doors_.nodes()) questions_.add(node);
  questions_.await([this, confirmed = arrivals_] {
    release(confirmed);
    ask();
  });
}

// A message with a lower version that comes too late to be a predecessor is of a group with a slower clock. It holds
// nothing back, or such a group could starve the others.
void CommitOrder::release(uint64_t confirmed) {
  uint64_t oldest_kept = UINT64_MAX;
  for (auto next = held_.begin(); next != held_.end();) {
    Held& held = next->second;
    if (held.number <= confirmed && held.predecessors_through == 0) held.predecessors_through = arrivals_;
    if (held.predecessors_through == 0 || oldest_kept <= held.predecessors_through) {
      if (held.predecessors_through != 0) FLUX_PROBE("a message waits for one of an earlier commit");
      oldest_kept = std::min(oldest_kept, held.number);
      ++next;
      continue;
    }
    held_bytes_ -= held.message->cost();
    pubsub_.publish_soon(held.message);
    next = held_.erase(next);
  }
  for (; !delivery_waiters_.empty() && delivery_waiters_.front().through < oldest_kept; delivery_waiters_.pop_front())
    pubsub_.when_delivered(0, std::move(delivery_waiters_.front().done));
}

void CommitOrder::await_delivery(env::Task done) {
  if (held_.empty()) return pubsub_.when_delivered(0, std::move(done));
  delivery_waiters_.push_back({.through = arrivals_, .until = MonoTime::infinite(), .done = std::move(done)});
}

}  // namespace flux::server::resp
