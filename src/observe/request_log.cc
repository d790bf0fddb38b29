#include "observe/request_log.h"

#include <algorithm>

namespace flux::observe {
namespace {

constexpr size_t kKeyBytesMax = 128;

// The time between two stages; zero if one of them is not known.
Micros between(MonoTime from, MonoTime to) { return from == MonoTime() || to < from ? Micros(0) : to - from; }

}  // namespace

void RequestLog::finished(const api::FinishedRequest& request) {
  if (request.span != 0 && tracer_ != nullptr) tracer_->add(request);
  if (request.ended - request.began < slow_after()) return;
  const api::Stages& stages = request.stages;
  api::SlowRequest slow{.at = request.at,
                        .door = std::string(request.door),
                        .command = std::string(request.command),
                        .key = std::string(request.key.substr(0, kKeyBytesMax)),
                        .client = std::string(request.client),
                        .outcome = request.outcome,
                        .took = request.ended - request.began,
                        .queued = between(request.began, stages.asked),
                        .synced = between(stages.asked, stages.synced),
                        .replicated = between(stages.asked, stages.decided),
                        .answered = between(stages.decided, request.ended),
                        .wait = stages.wait};
  const std::lock_guard lock(mutex_);
  slow.id = next_id_++;
  slow_.push_front(std::move(slow));
  if (slow_.size() > slow_count_max_) slow_.pop_back();
}

std::vector<api::SlowRequest> RequestLog::slow(size_t count_max) const {
  const std::lock_guard lock(mutex_);
  return {slow_.begin(), slow_.begin() + static_cast<std::ptrdiff_t>(std::min(count_max, slow_.size()))};
}

size_t RequestLog::slow_count() const {
  const std::lock_guard lock(mutex_);
  return slow_.size();
}

void RequestLog::forget_slow() {
  const std::lock_guard lock(mutex_);
  slow_.clear();
}

size_t RequestLog::slow_count_max() const {
  const std::lock_guard lock(mutex_);
  return slow_count_max_;
}

void RequestLog::set_slow_count_max(size_t count) {
  const std::lock_guard lock(mutex_);
  slow_count_max_ = count;
  if (slow_.size() > count) slow_.resize(count);
}

}  // namespace flux::observe
