#include "engine/rocksdb/rocks_readers.h"

#include <pthread.h>

#include <utility>

namespace flux::engine {
namespace {

constexpr size_t kThreadsMax = 8;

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
  {
    const std::lock_guard lock(mutex_);
    jobs_.push_back(std::move(job));
    if (jobs_.size() > idle_ && threads_.size() < kThreadsMax) threads_.emplace_back([this] { run(); });
  }
  changed_.notify_one();
}

void RocksReaders::run() {
  pthread_setname_np(pthread_self(), "flux-reader");
  for (std::unique_lock lock(mutex_);; lock.lock()) {
    ++idle_;
    changed_.wait(lock, [this] { return stops_ || !jobs_.empty(); });
    --idle_;
    if (stops_) return;
    absl::AnyInvocable<void()> job = std::move(jobs_.front());
    jobs_.pop_front();
    lock.unlock();
    job();
  }
}

}  // namespace flux::engine
