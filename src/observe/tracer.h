// Sends the spans of traced requests to a collector.
//
// Spans wait in a queue until there are many or some time has passed. If the collector is slow or away, the queue fills
// up, and further spans are dropped and counted. Requests never wait for it.
#pragma once

#include <atomic>
#include <deque>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "api/request_log.h"
#include "base/lifetime.h"
#include "env/net.h"
#include "observe/tracer_options.h"

namespace flux::observe {

class Tracer {
 public:
  // Sends on `loop`, which must outlive the tracer, and must have stopped when it is destroyed. `network` speaks TLS if
  // the options ask for it.
  Tracer(env::Loop& loop, std::shared_ptr<env::Network> network, TracerOptions options);
  ~Tracer();

  // Adds the span of a request, and one for each of its stages. Thread-safe.
  void add(const api::FinishedRequest& request);
  // Sends the waiting spans now. Runs `done` when none is left, or the collector has failed. Call it on the loop.
  void flush(env::Task done);
  uint64_t dropped() const { return dropped_.load(std::memory_order_relaxed); }

 private:
  class Sending;

  void send_later();
  void send();
  // Ends the sending of batch_. kUnavailable: try once more, later.
  void finish(const Status& outcome);

  env::Loop& loop_;
  const std::shared_ptr<env::Network> network_;
  const TracerOptions options_;
  std::mutex mutex_;                 // for waiting_
  std::deque<std::string> waiting_;  // spans as JSON
  std::atomic<uint64_t> dropped_ = 0;
  // Only the loop uses these.
  std::vector<std::string> batch_;  // on its way
  env::Task flushed_;
  int attempts_ = 0;
  std::unique_ptr<Sending> sending_;
  Lifetime lifetime_;
};

}  // namespace flux::observe
