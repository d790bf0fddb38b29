// The event loop of one thread. A worker, its groups and its connections run on it.
//
// One turn of the loop handles all events that are ready now (posted tasks, timers that are due, received bytes). It
// then calls the turn-end hook, and then sends the output of every stream. Work that arrives during a turn is the next
// turn's batch.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "base/types.h"
#include "env/task.h"

namespace flux::env {

// 0 is never the id of a timer.
using TimerId = StrongId<struct TimerIdTag>;

// An activity names the work of a loop, for the report of its longest turn.
struct Activity {
  std::string_view what;  // a constant that follows "while"
  std::optional<GroupId> group = {};
  bool operator==(const Activity&) const = default;
};

struct RunningTurn {
  Micros length{0};          // 0: the loop waits, or does not tell
  Micros processor_time{0};  // of the loop's thread, since any fixed moment
};

// Owned by one thread. Other threads may only call post() and running_turn().
class Loop {
 public:
  virtual ~Loop() = default;

  // The time at the start of this turn.
  virtual MonoTime now() const = 0;
  virtual WallMillis wall_now() const = 0;
  // The current time, not that at the start of the turn.
  virtual MonoTime precise_now() const = 0;

  // Runs the task later, never inside this call, but perhaps still before the output of this turn is sent. Tasks of one
  // thread keep their order. A stopped loop drops the task. Thread-safe.
  virtual void post(Task task) = 0;

  // Runs the task in the first turn that starts at or after `when`.
  virtual TimerId call_at(MonoTime when, Task task) = 0;
  // Does nothing if the timer has run or was cancelled.
  virtual void cancel(TimerId timer) = 0;

  // Called at the end of every turn, before streams are flushed. At most one hook.
  virtual void set_turn_end(Task hook) = 0;

  TimerId call_after(Micros delay, Task task) { return call_at(now() + delay, std::move(task)); }

  // Returns the activity so far. See ScopedActivity.
  virtual Activity set_activity(const Activity&) { return {}; }
  // The turn has done so many steps of work (types/work_meter.h). A simulated loop lets time pass for them.
  virtual void count_work(uint64_t /*steps*/) {}
  // The turn that runs now. Thread-safe.
  virtual RunningTurn running_turn() const { return {}; }
};

class ScopedActivity {
 public:
  ScopedActivity(Loop& loop, const Activity& activity) : loop_(loop), before_(loop.set_activity(activity)) {}
  ~ScopedActivity() { loop_.set_activity(before_); }
  ScopedActivity(const ScopedActivity&) = delete;
  ScopedActivity& operator=(const ScopedActivity&) = delete;

 private:
  Loop& loop_;
  const Activity before_;
};

// Runs slow file operations outside the loop: on its own thread in production, at a later simulated time in the
// simulator (one event per step, so that a crash can fall between a write and its sync).
class Executor {
 public:
  virtual ~Executor() = default;
  // Runs `write`, then `sync`, then posts `done` to `reply_to`. Submissions run one at a time, in order. Thread-safe.
  // Everything that the steps use must stay alive until `done` has run or the executor is destroyed.
  virtual void submit(Loop& reply_to, Task write, Task sync, Task done) = 0;
};

}  // namespace flux::env
