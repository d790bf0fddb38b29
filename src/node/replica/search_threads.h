// The threads on which a node keeps and searches its derived indexes.
//
// Thread-safe.
#pragma once

#include <algorithm>
#include <atomic>
#include <deque>
#include <span>
#include <utility>

#include "env/loop.h"

namespace flux::node {

class SearchThreads {
 public:
  // REQUIRES: there is an executor.
  explicit SearchThreads(std::span<env::Executor* const> executors) {
    for (env::Executor* const each : executors) threads_.emplace_back(*each);
  }

  // Runs `work` on the thread that has the least to do, and then `done` on `reply_to`.
  void submit(env::Loop& reply_to, env::Task work, env::Task done) {
    Thread& thread = *std::ranges::min_element(threads_, {}, [](const Thread& each) { return each.tasks.load(); });
    ++thread.tasks;
    thread.executor.submit(reply_to, std::move(work), [&thread] { --thread.tasks; }, std::move(done));
  }

 private:
  struct Thread {
    env::Executor& executor;
    std::atomic<size_t> tasks = 0;
  };
  std::deque<Thread> threads_;
};

}  // namespace flux::node
