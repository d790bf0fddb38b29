#include "client/blocking/watch.h"

#include <future>
#include <utility>

namespace flux::client {
namespace {

// Groups answer much more often, even if nothing changes.
constexpr Micros kSilenceMax = Millis(15'000);

Status is_silent() {
  return {ErrorCode::kUnavailable, "no node answers for a group of the keyspace, or its change feed was turned off"};
}

}  // namespace

bool WatchBatch::clears(const api::Change& change, std::string_view key) const {
  const std::string encoded = api::encoded_key(keyspace, key);
  return change.kind == api::ChangeKind::kClear && encoded >= change.key &&
         (change.value.empty() || encoded < change.value);
}

Watch::Watch(env::Loop& loop, api::KeyspaceRef keyspace, Open open) : loop_(loop), keyspace_(keyspace) {
  loop_.post([this, open = std::move(open)] { stream_ = open(); });
  ask();
}

Watch::~Watch() {
  std::promise<void> gone;
  loop_.post([this, &gone] {
    stream_.reset();
    gone.set_value();
  });
  gone.get_future().wait();
}

void Watch::ask() {
  asked_at_ = std::chrono::steady_clock::now();
  loop_.post([this] {
    stream_->next([this](const api::FeedBatch& batch) {
      const std::lock_guard lock(mutex_);
      batch_ = batch;
      has_batch_.notify_one();
    });
  });
}

bool Watch::wait_for_batch(std::unique_lock<std::mutex>& lock, Micros timeout) {
  return has_batch_.wait_for(lock, timeout, [this] { return batch_.has_value(); });
}

Status Watch::begin(Micros timeout) {
  std::unique_lock lock(mutex_);
  return wait_for_batch(lock, timeout) ? batch_->status : is_silent();
}

Result<WatchBatch> Watch::next(Micros timeout) {
  std::unique_lock lock(mutex_);
  if (!wait_for_batch(lock, timeout)) {
    if (std::chrono::steady_clock::now() - asked_at_ >= kSilenceMax) return is_silent();
    return WatchBatch{
        .changes = {}, .memory = nullptr, .resolved = resolved_, .keyspace = keyspace_, .timeline = timeline_};
  }
  if (!batch_->status.ok()) return batch_->status;
  api::FeedBatch batch = std::move(*batch_);
  batch_.reset();
  lock.unlock();
  ask();  // the next batch comes while the caller works
  resolved_ = batch.resolved;
  timeline_ = batch.timeline;
  for (api::Change& change : batch.changes) {
    if (change.kind != api::ChangeKind::kClear) change.key = api::decoded_key(change.key);
  }
  return WatchBatch{.changes = std::move(batch.changes),
                    .memory = std::move(batch.memory),
                    .resolved = resolved_,
                    .has_gap = batch.has_gap,
                    .keyspace = keyspace_,
                    .timeline = timeline_};
}

}  // namespace flux::client
