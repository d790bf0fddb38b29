#include "engine/rocksdb/rocks_writer.h"

#include <pthread.h>

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/log.h"

namespace flux::engine {
namespace {

constexpr std::chrono::milliseconds kNoSpacePause{500};

}  // namespace

RocksWriter::~RocksWriter() {
  {
    const std::lock_guard lock(mutex_);
    stops_ = true;
  }
  changed_.notify_all();
  if (thread_.joinable()) thread_.join();
}

void RocksWriter::submit(GroupId group, absl::AnyInvocable<Status()> work) {
  const std::lock_guard lock(mutex_);
  if (has_failed_) return;
  jobs_.push_back({group, std::move(work)});
  if (!thread_.joinable()) thread_ = std::thread([this] { run(); });
  changed_.notify_all();
}

Status RocksWriter::wait(std::optional<GroupId> group) {
  std::unique_lock lock(mutex_);
  size_t awaited = jobs_.size();
  while (awaited > 0 && group && jobs_[awaited - 1].group != *group) --awaited;
  const uint64_t wanted = done_ + awaited;
  const uint64_t failed_before = failed_attempts_;
  changed_.wait(lock, [&] { return done_ >= wanted || has_failed_ || failed_attempts_ != failed_before; });
  return done_ >= wanted && !has_failed_ ? Status() : last_error_;
}

bool RocksWriter::has_jobs(GroupId group) {
  const std::lock_guard lock(mutex_);
  return std::ranges::find(jobs_, group, &Job::group) != jobs_.end();
}

void RocksWriter::run() {
  pthread_setname_np(pthread_self(), "flux-layers");
  std::unique_lock lock(mutex_);
  for (;;) {
    changed_.wait(lock, [this] { return stops_ || !jobs_.empty(); });
    if (jobs_.empty()) return;
    Job& job = jobs_.front();
    lock.unlock();
    Status status = job.work();
    if (status.ok()) job.work = nullptr;
    lock.lock();
    changed_.notify_all();
    const bool has_lacked_space = lacks_space_.exchange(status.code() == ErrorCode::kNoSpace);
    if (status.ok()) {
      if (has_lacked_space) log::info("RocksDB has space again");
      jobs_.pop_front();
      ++done_;
      continue;
    }
    ++failed_attempts_;
    last_error_ = std::move(status);
    if (!lacks_space_ || stops_) {
      log::error("{} -> nothing more is saved in RocksDB", last_error_.to_string());
      has_failed_ = true;
      return;
    }
    if (!has_lacked_space) log::error("{} -> trying again until there is space", last_error_.to_string());
    changed_.wait_for(lock, kNoSpacePause, [this] { return stops_; });
  }
}

}  // namespace flux::engine
