// The tasks that were posted to a loop. Workers pass requests to each other here, so it has no lock.
//
// Any thread may call push() and wake(). The other members are for the loop's thread.
#pragma once

#include <sys/eventfd.h>

#include <atomic>
#include <memory>
#include <utility>
#include <vector>

#include "env/posix/fd.h"
#include "env/task.h"

namespace flux::env {

class Inbox {
 public:
  // Takes an eventfd(2) that the loop watches.
  explicit Inbox(int wake_up) : wake_up_(wake_up) {}
  ~Inbox() { take_all(); }
  Inbox(const Inbox&) = delete;
  Inbox& operator=(const Inbox&) = delete;

  int descriptor() const { return wake_up_.get(); }

  // Returns whether the loop needs wake() to notice the task.
  bool push(Task task) {
    auto* const posted = new Posted{.task = std::move(task), .earlier = newest_.load()};
    while (!newest_.compare_exchange_weak(posted->earlier, posted)) continue;
    return is_asleep_;
  }
  void wake() {
    if (is_asleep_.exchange(false)) ::eventfd_write(wake_up_.get(), 1);
  }

  // Returns false if there are tasks. This function and push() each write before they read, so one sees the other.
  bool fall_asleep() {
    if (newest_ != nullptr) return false;
    is_asleep_ = true;
    return newest_ == nullptr;
  }
  void note_awake() { is_asleep_ = false; }

  // Oldest first.
  std::vector<Task> take_all() {
    Posted* next = newest_.exchange(nullptr);
    size_t count = 0;
    for (const Posted* each = next; each != nullptr; each = each->earlier) ++count;
    std::vector<Task> tasks(count);
    while (next != nullptr) {
      const std::unique_ptr<Posted> taken(std::exchange(next, next->earlier));
      tasks[--count] = std::move(taken->task);
    }
    return tasks;
  }

 private:
  struct Posted {
    Task task;
    Posted* earlier;
  };

  const Fd wake_up_;
  std::atomic<Posted*> newest_ = nullptr;
  std::atomic<bool> is_asleep_ = false;  // the loop waits for events, or is about to
};

}  // namespace flux::env
