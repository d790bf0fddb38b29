// The event loop for production, on epoll(7). env/loop.h explains turns.
#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <optional>
#include <vector>

#include "base/status.h"
#include "env/loop.h"
#include "env/posix/fd.h"
#include "env/posix/turn_meter.h"
#include "env/timers.h"

namespace flux::env {

class Inbox;

class EpollLoop final : public Loop {
 public:
  static constexpr size_t kScratchBytes = 64_KiB;

  // Something with output to send at the end of the turn.
  class Flushable {
   public:
    virtual ~Flushable() = default;
    virtual void flush() = 0;
  };

  // The owner of a descriptor that the loop watches.
  class Watcher {
   public:
    virtual ~Watcher() = default;
    // `events`: of epoll(7). Called once a turn, as long as the descriptor is ready.
    virtual void on_ready(uint32_t events) = 0;
  };

  // Throws std::system_error if the process has no descriptors left.
  EpollLoop();
  // Timers own the waits for look-ups, whose threads post to the loop. So they end before the members do.
  ~EpollLoop() override { drop_tasks(); }
  EpollLoop(const EpollLoop&) = delete;
  EpollLoop& operator=(const EpollLoop&) = delete;

  MonoTime now() const override;
  WallMillis wall_now() const override;
  MonoTime precise_now() const override;
  void post(Task task) override;
  TimerId call_at(MonoTime when, Task task) override;
  void cancel(TimerId timer) override;
  void set_turn_end(Task hook) override { turn_end_ = std::move(hook); }
  Activity set_activity(const Activity& next) override { return turns_.set_activity(next); }
  RunningTurn running_turn() const override { return turns_.running(); }
  // The CPU time that the loop's thread has used so far. Thread-safe.
  Micros processor_time() const { return turns_.thread_time(); }
  // Thread-safe.
  LongTurn longest_turn(Micros within) const { return turns_.longest(within); }

  // Runs turns on the calling thread until stop(). May be called again after that.
  void run();
  // Call it before run(). This loop then wakes those to which it posts only after each phase of its turn, so they find
  // their tasks together. REQUIRES: no task of this loop waits for another loop.
  void gather_wake_ups() { gathers_wake_ups_ = true; }
  // Ends run() after the current turn. Thread-safe.
  void stop();

  // Destroys all tasks and timers that have not run. They may own streams of other loops, so call this on each loop
  // before any is destroyed. REQUIRES: the loop does not run.
  void drop_tasks();

  // Changes the events for which a descriptor is watched from `before` to `events`; 0: not at all. The watcher must end
  // that before it closes the descriptor or is destroyed. kUnavailable if the system has no room for another one.
  Status watch(int fd, uint32_t before, uint32_t events, Watcher& watcher);
  void flush_at_turn_end(std::shared_ptr<Flushable> stream) { to_flush_.push_back(std::move(stream)); }
  // A buffer of kScratchBytes for reading. Its contents stay valid until the caller returns to the loop.
  char* scratch() { return scratch_.get(); }
  // The number of open streams, for placing new ones. Thread-safe.
  std::atomic<size_t>& streams() { return streams_; }

 private:
  struct Watched {
    Watcher* watcher = nullptr;
    uint32_t number = 0;  // grows with each watcher, so that no event for one reaches the next
  };

  Micros time_to_wait();
  void wait();
  void run_posted();
  void run_due_timers();
  void flush_streams();
  void wake_others();

  // Tasks that never ran may own streams, which end their watches when they are destroyed. So these come first.
  const Fd epoll_;
  std::vector<Watched> watched_;  // by descriptor

  mutable std::optional<MonoTime> now_;         // read from the clock at most once a turn
  mutable std::optional<WallMillis> wall_now_;  // likewise
  Timers timers_;
  Task turn_end_;
  TurnMeter turns_;
  std::vector<std::shared_ptr<Flushable>> to_flush_;
  std::unique_ptr<char[]> scratch_;
  std::atomic<size_t> streams_ = 0;
  std::atomic<bool> stopping_ = false;

  const std::shared_ptr<Inbox> inbox_;
  bool gathers_wake_ups_ = false;
  std::vector<std::shared_ptr<Inbox>> to_wake_;
};

}  // namespace flux::env
