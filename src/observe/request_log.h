// The log of slow requests of a node, which also turns requests with a trace into spans.
#pragma once

#include <atomic>
#include <deque>
#include <memory>
#include <mutex>

#include "api/request_log.h"
#include "observe/tracer.h"

namespace flux::observe {

class RequestLog final : public api::RequestLog {
 public:
  // `tracer` may be null: traces are not passed on.
  explicit RequestLog(std::unique_ptr<Tracer> tracer) : tracer_(std::move(tracer)) {}

  Micros slow_after() const override { return Micros(slow_after_.load(std::memory_order_relaxed)); }
  void set_slow_after(Micros time) override { slow_after_.store(time.count(), std::memory_order_relaxed); }
  bool has_traces() const override { return tracer_ != nullptr; }
  void finished(const api::FinishedRequest& request) override;

  std::vector<api::SlowRequest> slow(size_t count_max) const override;
  size_t slow_count() const override;
  void forget_slow() override;
  size_t slow_count_max() const override;
  void set_slow_count_max(size_t count) override;

  Tracer* tracer() const { return tracer_.get(); }

 private:
  const std::unique_ptr<Tracer> tracer_;
  std::atomic<int64_t> slow_after_{10'000};  // as in Redis
  mutable std::mutex mutex_;                 // for all below
  std::deque<api::SlowRequest> slow_;        // newest first
  size_t slow_count_max_ = 128;
  uint64_t next_id_ = 0;
};

}  // namespace flux::observe
