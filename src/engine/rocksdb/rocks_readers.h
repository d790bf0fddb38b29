// Threads that read from RocksDB for the loops. They are several, because a disk serves several reads at once.
//
// Thread-safe.
#pragma once

#include <absl/functional/any_invocable.h>

#include <atomic>
#include <condition_variable>
#include <deque>
#include <mutex>
#include <thread>
#include <vector>

namespace flux::engine {

class RocksReaders {
 public:
  RocksReaders() = default;
  // Waits for the jobs that run, and drops the others.
  ~RocksReaders();
  RocksReaders(const RocksReaders&) = delete;
  RocksReaders& operator=(const RocksReaders&) = delete;

  // The callers bound the queue.
  void submit(absl::AnyInvocable<void()> job);
  // The size of the values that jobs have read and still hold. It outlives them.
  std::atomic<size_t>& held_bytes() { return held_bytes_; }

 private:
  void run();

  std::atomic<size_t> held_bytes_ = 0;
  std::mutex mutex_;  // guards the members below
  std::condition_variable changed_;
  std::deque<absl::AnyInvocable<void()>> jobs_;
  size_t idle_ = 0;
  bool stops_ = false;
  std::vector<std::thread> threads_;  // one begins when a job finds all others busy
};

}  // namespace flux::engine
