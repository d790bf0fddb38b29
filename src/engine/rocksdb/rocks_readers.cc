#include "engine/rocksdb/rocks_readers.h"

#include <pthread.h>

#include <utility>

namespace flux::engine {
namespace {

// Further threads would only take turns on the processors, unless they wait for the disk.
constexpr size_t kBusyThreadsMax = 8;

}  // namespace

RocksReaders::~RocksReaders() {
  {
    const std::lock_guard lock(mutex_);
    stops_ = true;
  }
  changed_.notify_all();
  for (std::thread& thread : threads_) thread.join();
}

void RocksReaders::submit(absl::AnyInvocable<void()> job) {
  const size_t running_max = waits_.wants_many_readers() ? kThreadsMax : kBusyThreadsMax;
  {
    const std::lock_guard lock(mutex_);
    jobs_.push_back(std::move(job));
    running_max_ = running_max;
    if (jobs_.size() > idle_ && threads_.size() < running_max) threads_.emplace_back([this] { run(); });
  }
  changed_.notify_one();
}

void RocksReaders::run() {
  pthread_setname_np(pthread_self(), "flux-reader");
  for (std::unique_lock lock(mutex_);;) {
    ++idle_;
    changed_.wait(lock, [this] { return stops_ || (!jobs_.empty() && running_ < running_max_); });
    --idle_;
    if (stops_) return;
    absl::AnyInvocable<void()> job = std::move(jobs_.front());
    jobs_.pop_front();
    ++running_;
    lock.unlock();
    std::exchange(job, nullptr)();
    lock.lock();
    --running_;
  }
}

}  // namespace flux::engine
