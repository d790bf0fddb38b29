#include "node/storage/persister.h"

#include <utility>

#include "base/log.h"

namespace flux::node {
namespace {

// The pause between two attempts to write the log, or to prepare its next segment, while the disk is full.
constexpr Micros kFullRetry = Millis(200);

}  // namespace

Persister::Persister(wal::Wal& wal, env::Executor& log_executor, env::Executor& staging_executor,
                     env::Executor& background, FsyncMode mode, std::function<void(const Status&)> fatal)
    : wal_(wal),
      log_executor_(log_executor),
      staging_executor_(staging_executor),
      background_(background),
      mode_(mode),
      fatal_(std::move(fatal)) {}

void Persister::add_listener(env::Loop& loop, std::function<void()> on_durable) {
  listeners_.push_back({.loop = &loop, .on_durable = std::move(on_durable)});
}

wal::Lsn Persister::durable() const {
  return mode_ == FsyncMode::kAlways ? wal_.durable_through() : wal_.written_through();
}

SyncStats Persister::stats() const {
  const std::lock_guard lock(mutex_);
  return stats_;
}

void Persister::kick(env::Loop& loop) {
  bool tick = false;
  {
    std::unique_lock lock(mutex_);
    if (stopping_) return;
    if (running_) {
      again_ = true;
      lock.unlock();
      return stage_if_due(loop);
    }
    running_ = true;
    if (mode_ == FsyncMode::kEverySecond && !ticking_) tick = ticking_ = true;
  }
  if (tick) sync_every_second(loop);
  start_cycle(loop);
}

void Persister::stage_if_due(env::Loop& loop) {
  if (!wal_.wants_staging() || has_staging_queued_.exchange(true)) return;
  const auto stage = [this] {
    has_staging_queued_ = false;
    static_cast<void>(wal_.stage().ok());  // an error poisons the log, so the next cycle reports it
  };
  staging_executor_.submit(loop, stage, [] {}, [] {});
}

void Persister::start_cycle(env::Loop& loop) {
  bool must_sync = mode_ == FsyncMode::kAlways;
  {
    const std::lock_guard lock(mutex_);
    must_sync = std::exchange(sync_due_, false) || must_sync;
  }
  wal_.seal();
  log_executor_.submit(
      loop,
      [this, &loop] {
        write_began_ = loop.precise_now();
        write_status_ = wal_.write();
      },
      [this, &loop, must_sync] {
        sync_began_ = loop.precise_now();
        // Also after a write that found no space: the records before it may free a segment.
        sync_status_ = must_sync || wal_.wants_sync() ? wal_.sync() : Status();
        sync_ended_ = loop.precise_now();
        has_outcome_ = true;
        for (const Listener& listener : listeners_) {
          if (listener.loop != &loop) listener.loop->post([this, &listener] { cycle_done(*listener.loop); });
        }
      },
      [this, &loop] { cycle_done(loop); });
}

// Every loop hears of the cycle, and the first one goes on with it. So a busy worker delays no other worker's writes.
void Persister::cycle_done(env::Loop& loop) {
  if (stopping_) return;
  if (has_outcome_.exchange(false)) take_outcome(loop);
  for (const Listener& listener : listeners_) {
    if (listener.loop == &loop) listener.on_durable();
  }
}

void Persister::take_outcome(env::Loop& loop) {
  const bool full = write_status_.code() == ErrorCode::kNoSpace;
  if (!write_status_.ok() && !full) return fatal_(write_status_.with("the log cannot be written"));
  if (!sync_status_.ok()) return fatal_(sync_status_.with("the log cannot be synced"));
  const int64_t before = cycle_us_;
  cycle_us_ = before + ((sync_ended_ - write_began_).count() - before) / 8;
  bool go_on = false;
  bool maintain = false;
  {
    const std::lock_guard lock(mutex_);
    ++stats_.cycles;
    stats_.write_us.record(static_cast<uint64_t>((sync_began_ - write_began_).count()));
    stats_.sync_us.record(static_cast<uint64_t>((sync_ended_ - sync_began_).count()));
    is_stalled_ = full;
    go_on = again_ && !full;
    again_ = false;
    running_ = go_on || full;
    maintain = !full && !maintaining_ && wal_.wants_maintenance();
    maintaining_ = maintaining_ || maintain;
  }
  if (full) {
    loop.call_after(kFullRetry, [this, &loop] { start_cycle(loop); });
    return;
  }
  if (go_on) start_cycle(loop);
  if (maintain) maintain_log(loop);
}

void Persister::maintain_log(env::Loop& loop) {
  background_.submit(
      loop, [this] { maintain_status_ = wal_.maintain(); }, [] {},
      [this, &loop] {
        if (stopping_) return;
        const bool no_space = maintain_status_.code() == ErrorCode::kNoSpace;
        if (!maintain_status_.ok() && !wal_.status().ok()) {
          return fatal_(maintain_status_.with("the log's segments cannot be prepared"));
        }
        if (!maintain_status_.ok() && !no_space) {  // reported once
          log::error("{} -> the log will fill the disk: restart this node, which then says what is lost",
                     maintain_status_.to_string());
          return maintain_log(loop);
        }
        const bool must_write = wal_.written_through() < wal_.appended_through();
        const bool must_sync = no_space && wal_.durable_through() < wal_.appended_through();
        {
          const std::lock_guard lock(mutex_);
          maintaining_ = no_space;
          sync_due_ = sync_due_ || must_write || must_sync;
          if (no_space) loop.call_after(kFullRetry, [this, &loop] { maintain_log(loop); });
        }
        // Segments are freed when the compactions and moved entries that replace them are durable.
        if (must_write || must_sync) kick(loop);
      });
}

void Persister::sync_every_second(env::Loop& loop) {
  loop.call_after(Millis(1000), [this, &loop] {
    if (stopping_) return;
    {
      const std::lock_guard lock(mutex_);
      sync_due_ = true;
    }
    kick(loop);
    sync_every_second(loop);
  });
}

}  // namespace flux::node
