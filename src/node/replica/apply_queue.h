// The committed entries that a replica has yet to apply, and their wait for the engine.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <algorithm>
#include <iterator>
#include <optional>
#include <span>
#include <vector>

#include "node/replica/read_ahead.h"
#include "node/replica/replica_context.h"

namespace flux::node {

class ApplyQueue {
 public:
  static constexpr Micros kLookPause = Millis(2);
  // Set while entries wait because the engine is behind, fetches their keys, or keeps too much for a snapshot.
  struct EngineWait {
    MonoTime since;
    MonoTime next_look;
    api::Wait why = api::Wait::kEngine;
  };

  // The references must outlive the queue.
  ApplyQueue(ReplicaContext& replica, ReadAhead& ahead) : replica_(replica), ahead_(ahead) {}

  void add(std::vector<Entry>& entries) { std::ranges::move(entries, std::back_inserter(entries_)); }
  bool empty() const { return entries_.empty(); }
  const Entry& front() const { return entries_.front(); }
  void clear() { entries_.clear(); }
  void drop_first(size_t count) { entries_.erase(entries_.begin(), entries_.begin() + static_cast<ptrdiff_t>(count)); }

  // Returns the entries that the engine can take now. If there are none, the loop goes on meanwhile, so the replica
  // keeps its role unless the wait is long. REQUIRES: !empty().
  std::span<const Entry> ready() {
    if (replica_.has_paused_entry) return std::span(entries_).first(1);
    const bool lacks_memory = !replica_.is_control() && replica_.host().admission().applies_wait_for_saves();
    const size_t count = lacks_memory || replica_.engine().is_behind() ? 0
                         : ahead_.is_needed()                          ? ahead_.fetch_for(entries_)
                                                                       : entries_.size();
    if (count > 0) return wait_.reset(), std::span(entries_).first(count);
    const MonoTime now = replica_.host().loop().now();
    wait_ = {.since = wait_ ? wait_->since : now,
             .next_look = now + kLookPause,
             .why = lacks_memory ? api::Wait::kMemory : api::Wait::kEngine};
    replica_.core().set_apply_behind(true);
    return {};
  }
  const std::optional<EngineWait>& engine_wait() const { return wait_; }
  void end_engine_wait() { wait_.reset(); }

 private:
  ReplicaContext& replica_;
  ReadAhead& ahead_;
  std::vector<Entry> entries_;  // Invariant: without a gap behind what the state machine has applied
  std::optional<EngineWait> wait_;
};

}  // namespace flux::node
