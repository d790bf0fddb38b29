// Measures one request at a door, and reports it if it was slow or belongs to a trace.
#pragma once

#include <optional>
#include <string_view>

#include "api/request_log.h"
#include "server/loop_services.h"

namespace flux::server {

class RequestTimer {
 public:
  // `traceparent`: the header of that name, or empty.
  void begin(const LoopServices& services, std::string_view traceparent);
  // Makes the request the first one of a new trace.
  void begin_trace();

  // The place in the trace of what the request causes.
  std::optional<TraceContext> context() const {
    return span_ != 0 ? TraceContext{.trace = parent_->trace, .span = span_} : parent_;
  }
  MonoTime began() const { return began_; }
  void set_stages(const api::Stages& stages) { stages_ = stages; }

  // `describe` returns an api::FinishedRequest without times. It is only called if somebody wants to know.
  template <typename Describe>
  void end(const LoopServices& services, Describe describe) {
    const Micros took = services.loop->precise_now() - began_;
    if (services.times != nullptr) services.times->record(took);
    if (services.requests == nullptr || (span_ == 0 && took < services.requests->slow_after())) return;
    report(services, describe());
  }

 private:
  void report(const LoopServices& services, api::FinishedRequest request) const;

  MonoTime began_;
  api::Stages stages_;
  std::optional<TraceContext> parent_;
  uint64_t span_ = 0;
};

}  // namespace flux::server
