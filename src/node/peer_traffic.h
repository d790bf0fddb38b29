// Counts what a node exchanges with the others, for metrics. Thread-safe.
#pragma once

#include <atomic>
#include <map>
#include <mutex>

#include "base/types.h"

namespace flux::node {

class PeerTraffic {
 public:
  struct Sent {
    uint64_t bytes = 0;     // of messages and calls, without the replies to those of the peer
    uint64_t failures = 0;  // attempts to connect
    Micros round_trip{0};   // 0: none was measured
  };
  struct Totals {
    std::map<NodeId, Sent> sent = {};
    uint64_t received_bytes = 0;  // likewise without replies
  };

  // Adds the counts, and takes a round trip that is not 0.
  void add(NodeId peer, const Sent& more) {
    const std::lock_guard lock(mutex_);
    Sent& sent = sent_[peer];
    sent.bytes += more.bytes, sent.failures += more.failures;
    if (more.round_trip != Micros(0)) sent.round_trip = more.round_trip;
  }
  void add_received(size_t bytes) { received_bytes_.fetch_add(bytes, std::memory_order_relaxed); }
  void forget(NodeId peer) {
    const std::lock_guard lock(mutex_);
    sent_.erase(peer);
  }

  Totals totals() const {
    const std::lock_guard lock(mutex_);
    return {sent_, received_bytes_};
  }

 private:
  mutable std::mutex mutex_;
  std::map<NodeId, Sent> sent_;  // guarded by mutex_
  std::atomic<uint64_t> received_bytes_ = 0;
};

}  // namespace flux::node
