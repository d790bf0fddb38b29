// Threads that read from RocksDB for the loops. They are several, because a disk serves several reads at once.
//
// Thread-safe.
#pragma once

#include <absl/functional/any_invocable.h>

#include <condition_variable>
#include <deque>
#include <mutex>
#include <thread>
#include <vector>

#include "engine/rocksdb/disk_waits.h"
#include "engine/rocksdb/layer_host.h"

namespace flux::engine {

class RocksReaders final : public RecordReaders {
 public:
  // `waits` must outlive the readers.
  explicit RocksReaders(const DiskWaits& waits) : waits_(waits) {}
  // Waits for the jobs that run, and drops the others.
  ~RocksReaders() override;
  RocksReaders(const RocksReaders&) = delete;
  RocksReaders& operator=(const RocksReaders&) = delete;

  void submit(absl::AnyInvocable<void()> job) override;

 private:
  void run();

  const DiskWaits& waits_;
  std::mutex mutex_;  // guards the members below
  std::condition_variable changed_;
  std::deque<absl::AnyInvocable<void()>> jobs_;
  size_t idle_ = 0;
  size_t running_ = 0;
  size_t running_max_ = 0;
  bool stops_ = false;
  std::vector<std::thread> threads_;  // one begins when a job finds all others busy
};

}  // namespace flux::engine
