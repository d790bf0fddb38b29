// Makes a node's log durable: one write and one sync for all records that its workers have appended since the last one.
// There is no timer: the records that are appended during a sync are the next batch. If they are many, a second
// thread stages them meanwhile, so that the disk does not wait for checksums and copies.
//
// Thread-safe.
#pragma once

#include <atomic>
#include <functional>
#include <mutex>
#include <vector>

#include "base/histogram.h"
#include "env/loop.h"
#include "node/storage/options.h"
#include "wal/wal.h"

namespace flux::node {

// Statistics of the log's writes and syncs since the start.
struct SyncStats {
  uint64_t cycles = 0;
  Histogram write_us;
  Histogram sync_us;
};

class Persister {
 public:
  // Calls `fatal` if the log cannot be written or synced, unless the cause is a full disk.
  Persister(wal::Wal& wal, env::Executor& log_executor, env::Executor& staging_executor, env::Executor& background,
            FsyncMode mode, std::function<void(const Status&)> fatal);

  // `on_durable` runs on `loop` whenever durable() may have advanced. All listeners are added before the first kick().
  void add_listener(env::Loop& loop, std::function<void()> on_durable);

  // Call this after appending to the log. Starts a write and a sync; if there is one in progress, the next one follows
  // it at once. `loop` is the caller's.
  void kick(env::Loop& loop);

  // The records up to this one may be acknowledged. With FsyncMode::kAlways they are synced, otherwise only written.
  wal::Lsn durable() const;

  // How long a write and sync of the log takes at present. 0 before the first one.
  Micros cycle_time() const { return Micros(cycle_us_.load(std::memory_order_relaxed)); }

  // Whether a write of the log has found no space, and is being repeated.
  bool is_stalled() const { return is_stalled_; }

  SyncStats stats() const;

  // Starts no more writes and syncs. To wait for those in progress, destroy the executor.
  void stop() { stopping_ = true; }

 private:
  struct Listener {
    env::Loop* loop;
    std::function<void()> on_durable;
  };
  void stage_if_due(env::Loop& loop);
  void start_cycle(env::Loop& loop);
  void cycle_done(env::Loop& loop);
  void take_outcome(env::Loop& loop);
  void sync_every_second(env::Loop& loop);
  // REQUIRES: maintaining_.
  void maintain_log(env::Loop& loop);

  wal::Wal& wal_;
  env::Executor& log_executor_;
  env::Executor& staging_executor_;
  env::Executor& background_;
  const FsyncMode mode_;
  const std::function<void(const Status&)> fatal_;
  std::vector<Listener> listeners_;
  std::atomic<bool> stopping_ = false;
  std::atomic<bool> is_stalled_ = false;
  std::atomic<bool> has_staging_queued_ = false;
  std::atomic<int64_t> cycle_us_ = 0;  // a moving average

  mutable std::mutex mutex_;
  SyncStats stats_;           // guarded by mutex_
  bool running_ = false;      // guarded by mutex_: a write or sync is in progress
  bool again_ = false;        // guarded by mutex_: something was appended since it began
  bool maintaining_ = false;  // guarded by mutex_
  bool ticking_ = false;      // guarded by mutex_: kEverySecond's timer runs
  bool sync_due_ = false;     // guarded by mutex_: the next cycle syncs

  // The outcome of the write and sync in progress. Set by the executor, and read by the loop that clears has_outcome_.
  std::atomic<bool> has_outcome_ = false;
  Status write_status_;
  Status sync_status_;
  Status maintain_status_;
  MonoTime write_began_;
  MonoTime sync_began_;
  MonoTime sync_ended_;
};

}  // namespace flux::node
