// Limits the bytes of writes that the connections of one loop have under way together. Further writes wait in their
// connections, in their order. So the queues of the groups stay short, and no write is refused because they are full.
// A connection with little under way never waits.
//
// Owned by the loop. Every share must be detached before the window is destroyed.
#pragma once

#include <list>

#include "base/portion.h"
#include "env/loop.h"

namespace flux::server::resp {

class WriteWindow {
 public:
  explicit WriteWindow(env::Loop& loop) : loop_(loop) {}

  class Share;

 private:
  bool is_full() const;
  void serve_waiting();

  env::Loop& loop_;
  size_t bytes_ = 0;
  // Writes can stall: their group has no quorum, or their client reads no replies. So while others wait, the window
  // forgets its shares from time to time, and begins a new epoch.
  uint64_t epoch_ = 0;
  env::TimerId epoch_timer_;
  std::list<Share*> waiting_;
};

// The part of one connection. The connection takes its requests in turns; one that may write does so for its whole
// turn.
class WriteWindow::Share {
 public:
  explicit Share(WriteWindow& window) : window_(window) {}
  Share(const Share&) = delete;
  Share& operator=(const Share&) = delete;

  // Whether a write of so many bytes may begin.
  bool admits(size_t bytes) { return under_way_ + bytes <= small_bytes() || begin_turn(); }
  // Runs the task, from the loop, when admits() will say yes. REQUIRES: it has just said no.
  void await(size_t bytes, env::Task task);
  void end_turn() {
    if (turn_bytes_ != 0) turn_bytes_ = 0, count();
  }
  void set_under_way(size_t bytes) {
    under_way_ = bytes;
    if (counted_ != 0 || bytes > small_bytes()) count();
  }
  // Drops the task that waits, and counts nothing any more.
  void detach();

 private:
  friend class WriteWindow;
  static size_t small_bytes() { return waiting_budget(64_KiB); }
  bool begin_turn();
  // Brings the window up to date, and lets others go on if they can now.
  void count();
  void add_up();

  WriteWindow& window_;
  size_t under_way_ = 0;
  size_t turn_bytes_ = 0;  // that are kept for the present turn; 0: it has none
  size_t counted_ = 0;     // in the window, unless the epoch is over
  uint64_t epoch_ = 0;
  bool is_detached_ = false;
  size_t awaited_bytes_ = 0;
  env::Task task_;  // set while the share waits
  std::list<Share*>::iterator place_;
};

}  // namespace flux::server::resp
