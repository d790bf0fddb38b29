// Changes RocksDB on a thread of its own, in the order in which the jobs came. So no loop waits for the disk.
//
// A job that finds no space is repeated until it succeeds. After any other error no job runs any more, because each one
// builds on those before it.
//
// Thread-safe.
#pragma once

#include <absl/functional/any_invocable.h>

#include <atomic>
#include <condition_variable>
#include <deque>
#include <mutex>
#include <optional>
#include <thread>

#include "engine/rocksdb/layer_host.h"

namespace flux::engine {

class RocksWriter final : public LayerWriter {
 public:
  RocksWriter() = default;
  // Runs the jobs that wait, until one fails.
  ~RocksWriter() override;
  RocksWriter(const RocksWriter&) = delete;
  RocksWriter& operator=(const RocksWriter&) = delete;

  void submit(GroupId group, absl::AnyInvocable<Status()> work) override;
  Status wait(std::optional<GroupId> group) override;
  bool lacks_space() const override { return lacks_space_; }
  Status failure() const override { return has_failed_ ? last_error_ : Status(); }
  bool has_jobs(GroupId group);

 private:
  struct Job {
    GroupId group;
    absl::AnyInvocable<Status()> work;
  };
  void run();

  std::mutex mutex_;  // guards the members below
  std::condition_variable changed_;
  std::deque<Job> jobs_;  // the first one may be running
  uint64_t done_ = 0;
  uint64_t failed_attempts_ = 0;
  Status last_error_;  // does not change after has_failed_ is set
  std::atomic<bool> has_failed_ = false;
  std::atomic<bool> lacks_space_ = false;
  bool stops_ = false;
  std::thread thread_;  // begins with the first job
};

}  // namespace flux::engine
