#include "server/request_timer.h"

#include <bit>

#include "base/entropy.h"

namespace flux::server {

void RequestTimer::begin(const LoopServices& services, std::string_view traceparent) {
  began_ = services.loop->now();
  stages_ = {};
  parent_.reset();
  span_ = 0;
  if (traceparent.empty()) return;
  const bool has_traces = services.requests != nullptr && services.requests->has_traces();
  // A gateway without a collector still passes the trace on.
  if (has_traces || services.proxy != nullptr) parent_ = parse_traceparent(traceparent);
  if (has_traces && parent_) span_ = random_id();
}

void RequestTimer::begin_trace() {
  parent_ = TraceContext{.trace = std::bit_cast<decltype(TraceContext::trace)>(std::array{random_id(), random_id()})};
  span_ = random_id();
}

void RequestTimer::report(const LoopServices& services, api::FinishedRequest request) const {
  request.began = began_;
  request.ended = services.loop->precise_now();
  request.at = services.loop->wall_now();
  request.stages = stages_;
  request.parent = parent_;
  request.span = span_;
  services.requests->finished(request);
}

}  // namespace flux::server
