#include "env/posix/epoll_loop.h"

#include <sys/epoll.h>
#include <sys/eventfd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <cstring>
#include <system_error>

#include "base/check.h"
#include "env/posix/inbox.h"

namespace flux::env {
namespace {

constexpr Micros kForever{-1};
constexpr size_t kEventsPerTurnMax = 512;
constexpr uint64_t kWakeUp = UINT64_MAX;

// The loop that runs on this thread, if it gathers wake-ups.
thread_local EpollLoop* gathering_loop = nullptr;

int checked(int result, const char* call) {
  if (result < 0) throw std::system_error(errno, std::generic_category(), call);
  return result;
}

// Waits for events up to a time.
int wait_for_events(int epoll, std::array<epoll_event, kEventsPerTurnMax>& events, Micros time) {
  constexpr auto kMax = static_cast<int>(kEventsPerTurnMax);
  const timespec timeout{.tv_sec = time.count() / 1'000'000, .tv_nsec = time.count() % 1'000'000 * 1'000};
  const int count = ::epoll_pwait2(epoll, events.data(), kMax, time == kForever ? nullptr : &timeout, nullptr);
  // Linux before 5.11 does not have the call, and some containers forbid calls that they do not know.
  if (count >= 0 || (errno != ENOSYS && errno != EPERM)) return count;
  return ::epoll_wait(epoll, events.data(), kMax,
                      time == kForever ? -1 : static_cast<int>((time + Millis(1) - Micros(1)) / Millis(1)));
}

}  // namespace

EpollLoop::EpollLoop()
    : epoll_(checked(::epoll_create1(EPOLL_CLOEXEC), "epoll_create1")),
      scratch_(new char[kScratchBytes]),
      inbox_(std::make_shared<Inbox>(checked(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK), "eventfd"))) {
  // With EPOLLET, each write is an event, and nobody has to read the counter.
  epoll_event event{.events = EPOLLIN | EPOLLET, .data = {.u64 = kWakeUp}};
  checked(::epoll_ctl(epoll_.get(), EPOLL_CTL_ADD, inbox_->descriptor(), &event), "epoll_ctl");
}

MonoTime EpollLoop::now() const {
  if (!now_) now_ = precise_now();
  return *now_;
}

MonoTime EpollLoop::precise_now() const {
  return MonoTime(std::chrono::duration_cast<Micros>(std::chrono::steady_clock::now().time_since_epoch()));
}

WallMillis EpollLoop::wall_now() const {
  if (!wall_now_) {
    wall_now_ = WallMillis(static_cast<uint64_t>(
        std::chrono::duration_cast<Millis>(std::chrono::system_clock::now().time_since_epoch()).count()));
  }
  return *wall_now_;
}

void EpollLoop::post(Task task) {
  if (!inbox_->push(std::move(task))) return;
  if (gathering_loop == nullptr) return inbox_->wake();
  std::vector<std::shared_ptr<Inbox>>& to_wake = gathering_loop->to_wake_;
  if (std::ranges::find(to_wake, inbox_) == to_wake.end()) to_wake.push_back(inbox_);
}

void EpollLoop::wake_others() {
  for (const std::shared_ptr<Inbox>& inbox : to_wake_) inbox->wake();
  to_wake_.clear();
}

TimerId EpollLoop::call_at(MonoTime when, Task task) { return timers_.add(when, std::move(task)); }

void EpollLoop::cancel(TimerId timer) { timers_.cancel(timer); }

void EpollLoop::stop() {
  stopping_ = true;
  post([] {});
}

void EpollLoop::drop_tasks() {
  inbox_->take_all();
  const Timers timers = std::exchange(timers_, {});
}

Status EpollLoop::watch(int fd, uint32_t before, uint32_t events, Watcher& watcher) {
  const auto at = static_cast<size_t>(fd);
  if (watched_.size() <= at) watched_.resize(at + 64);
  Watched& watched = watched_[at];
  if (before == 0) ++watched.number;
  epoll_event event{.events = events, .data = {.u64 = uint64_t{watched.number} << 32 | at}};
  const int operation = before == 0 ? EPOLL_CTL_ADD : events == 0 ? EPOLL_CTL_DEL : EPOLL_CTL_MOD;
  if (::epoll_ctl(epoll_.get(), operation, fd, &event) != 0) {
    FLUX_CHECK(operation == EPOLL_CTL_ADD, "epoll_ctl failed for descriptor {}: {}", fd, std::strerror(errno));
    return Status(ErrorCode::kUnavailable, std::strerror(errno));
  }
  watched.watcher = events == 0 ? nullptr : &watcher;
  return {};
}

void EpollLoop::run() {
  turns_.take_thread();
  EpollLoop* const outer = std::exchange(gathering_loop, gathers_wake_ups_ ? this : nullptr);
  while (!stopping_) {
    wait();
    wake_others();
    turns_.set_activity({"running tasks and timers"});
    run_posted();
    run_due_timers();
    wake_others();
    turns_.set_activity({"replicating and answering requests"});
    if (turn_end_) turn_end_();
    wake_others();
    turns_.set_activity({"writing to connections"});
    flush_streams();
    wake_others();
    turns_.end_turn();
  }
  gathering_loop = outer;
  stopping_ = false;
}

// Returns how long the loop may wait for events.
Micros EpollLoop::time_to_wait() {
  if (!inbox_->fall_asleep()) return Micros(0);
  const MonoTime earliest = timers_.earliest();
  return earliest == MonoTime::infinite() ? kForever : std::max(Micros(0), earliest - precise_now());
}

void EpollLoop::wait() {
  std::array<epoll_event, kEventsPerTurnMax> events;
  const int count = wait_for_events(epoll_.get(), events, time_to_wait());
  FLUX_CHECK(count >= 0 || errno == EINTR, "epoll_wait failed: {}", std::strerror(errno));
  inbox_->note_awake();
  now_.reset();
  wall_now_.reset();
  turns_.begin_turn({"taking the input of connections"});
  for (int i = 0; i < count; ++i) {
    const epoll_event& event = events[static_cast<size_t>(i)];
    if (event.data.u64 == kWakeUp) continue;
    // An earlier one of these events may have ended the watch.
    const Watched watched = watched_[static_cast<uint32_t>(event.data.u64)];
    if (watched.watcher == nullptr || watched.number != event.data.u64 >> 32) continue;
    watched.watcher->on_ready(event.events);
  }
}

void EpollLoop::run_posted() {
  for (Task& task : inbox_->take_all()) task();
}

void EpollLoop::run_due_timers() {
  const MonoTime due = now();
  while (Task task = timers_.take_due(due)) task();
}

void EpollLoop::flush_streams() {
  std::vector<std::shared_ptr<Flushable>> to_flush;
  to_flush.swap(to_flush_);
  for (const auto& stream : to_flush) stream->flush();
}

}  // namespace flux::env
