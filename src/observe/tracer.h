// Sends the spans of traced requests to a collector: OTLP over HTTP, as JSON.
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
#include "env/net.h"

namespace flux::observe {

struct TracerOptions {
  env::Address collector;
  std::string path = "/v1/traces";
  std::string node;  // the name of this node
  std::string service = "fluxkv";
};

// Reads "http://HOST[:PORT][/PATH]". Without a port it is 4318. kInvalidArgument says what is allowed.
Result<TracerOptions> parse_collector(std::string_view url);

class Tracer {
 public:
  // Sends on `loop`. Both must outlive the tracer, and the loop must have stopped when it is destroyed.
  Tracer(env::Loop& loop, env::Network& network, TracerOptions options);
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
  // Ends the sending of batch_. `again`: try once more, later.
  void finish(bool sent, bool again);

  env::Loop& loop_;
  env::Network& network_;
  const TracerOptions options_;
  std::mutex mutex_;                 // for waiting_
  std::deque<std::string> waiting_;  // spans as JSON
  std::atomic<uint64_t> dropped_ = 0;
  // Only the loop uses these.
  std::vector<std::string> batch_;  // on its way
  env::Task flushed_;
  int attempts_ = 0;
  std::unique_ptr<Sending> sending_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace flux::observe
