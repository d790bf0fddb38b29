#include "env/posix/turn_meter.h"

#include <fmt/core.h>
#include <pthread.h>

#include <algorithm>
#include <ctime>

namespace flux::env {
namespace {

// Reading the processor time is a system call, so shorter turns share one. They may be counted as a part of a longer
// turn, but no turn counts as longer than it was by the clock.
constexpr Micros kMeasuredTurnMin = Millis(5);

Micros time_of(clockid_t clock) {
  timespec time{};
  ::clock_gettime(clock, &time);
  return Micros(time.tv_sec * 1'000'000 + time.tv_nsec / 1'000);
}

// This clock advances in steps of a few milliseconds, and is much cheaper to read than the precise one.
Micros coarse_now() { return time_of(CLOCK_MONOTONIC_COARSE); }

}  // namespace

void TurnMeter::take_thread() {
  clockid_t clock{};
  if (::pthread_getcpuclockid(::pthread_self(), &clock) == 0) thread_clock_ = clock;
}

void TurnMeter::begin_turn(const Activity& first) {
  activity_ = first;
  activity_began_ = turn_began_ = coarse_now();
  running_since_.store(turn_began_, std::memory_order_relaxed);
  times_.clear();
}

Activity TurnMeter::set_activity(const Activity& next) {
  if (const Micros now = coarse_now(); now != activity_began_) {
    auto known = std::ranges::find(times_, activity_, &std::pair<Activity, Micros>::first);
    if (known == times_.end()) known = times_.emplace(known, activity_, Micros(0));
    known->second += now - std::exchange(activity_began_, now);
  }
  return std::exchange(activity_, next);
}

void TurnMeter::end_turn() {
  set_activity({});
  running_since_.store(Micros(0), std::memory_order_relaxed);
  const Micros now = activity_began_;
  if (now - read_at_ < kMeasuredTurnMin) return;
  read_at_ = now;
  const Micros before = std::exchange(processor_time_, time_of(CLOCK_THREAD_CPUTIME_ID));
  const Micros length = std::min(now - turn_began_, processor_time_ - before);
  if (length >= kMeasuredTurnMin) remember(now, length);
}

void TurnMeter::remember(Micros now, Micros length) {
  const Activity& most = std::ranges::max_element(times_, {}, &std::pair<Activity, Micros>::second)->first;
  LongTurn turn{.length = std::chrono::round<Millis>(length), .activity = std::string(most.what)};
  if (most.group) turn.activity += fmt::format(" of group {}", *most.group);
  const std::lock_guard lock(mutex_);
  while (!longest_.empty() && longest_.back().second.length <= turn.length) longest_.pop_back();
  while (!longest_.empty() && now - longest_.front().first > kRemembered) longest_.pop_front();
  longest_.emplace_back(now, std::move(turn));
}

RunningTurn TurnMeter::running() const {
  const Micros since = running_since_.load(std::memory_order_relaxed);
  if (since == Micros(0)) return {};
  return {.length = coarse_now() - since, .processor_time = time_of(thread_clock_)};
}

Micros TurnMeter::thread_time() const { return time_of(thread_clock_); }

LongTurn TurnMeter::longest(Micros within) const {
  const Micros since = coarse_now() - within;
  const std::lock_guard lock(mutex_);
  const auto found = std::ranges::find_if(longest_, [since](const auto& each) { return each.first >= since; });
  return found != longest_.end() ? found->second : LongTurn();
}

}  // namespace flux::env
