// Lets blocked clients have their elements first, as Redis does (docs/design/0031-blocking.md). At a leader it defers
//
//   - a command that removes elements, while a waiter may be about to take one of them;
//   - the pop of a blocked client, until those of earlier offers have passed;
//   - later writes to the keys of a deferred removal, and later writes of all these connections.
//
// The gate only chooses among orders that are all correct. So it gives up on a write after a while, and on all when
// too many wait.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <string>
#include <vector>

#include "node/replica/wait_queue.h"
#include "node/replica/write_queue.h"

namespace flux::node {

class WaitGate {
 public:
  // The references must outlive the gate.
  WaitGate(kv::StateMachine& state_machine, WaitQueue& waits, WriteQueue& writes, Micros patience)
      : state_machine_(state_machine), waits_(waits), writes_(writes), patience_(patience) {}

  // True if all writes may pass, and the gate need not see them.
  bool is_open() const { return waits_.empty() && !writes_.has_deferred(); }
  // If this returns true, the write must be gathered at once. Otherwise it must be deferred, or be judged again.
  bool lets_pass(const api::WriteRequest& request, const WriteWaiter& waiter, MonoTime now);
  // Whether a command removes from a key that has waiters. No pop can come between the commands of a mixed run.
  bool removes_awaited(const api::WriteRequest& request) const;
  // Whether another try may be worth it for the deferred writes.
  bool may_have_opened() const { return is_flooded() || (writes_.has_deferred() && tried_at_ != progress()); }
  // Takes the deferred writes, in the order in which to try them again. Call forget_passed() after that.
  std::vector<WaitingWrite> take_deferred();
  void forget_passed();

 private:
  struct Deferral {
    MonoTime until;
    uint64_t offer = 0;
    bool is_current = true;  // the write was deferred again at its newest try
  };

  // Each retry decodes all deferred writes.
  static constexpr size_t kDeferredMax = 2'048;

  bool is_flooded() const { return writes_.deferred_count() >= kDeferredMax; }
  uint64_t progress() const { return waits_.progress() + state_machine_.applied().index.value(); }
  // These three are about keys_.
  bool would_rob() const;
  bool follows_removal() const;
  void note_addition();

  kv::StateMachine& state_machine_;
  WaitQueue& waits_;
  WriteQueue& writes_;
  const Micros patience_;
  absl::flat_hash_map<uint64_t, Deferral> deferrals_;  // by the number of the write
  absl::flat_hash_map<uint64_t, uint64_t> lanes_;      // to the number of their first deferred write
  absl::flat_hash_set<std::string> removals_;          // the encoded keys of deferred removals
  uint64_t newest_ = 0;                                // the highest number of a write so far
  uint64_t tried_at_ = 0;                              // see progress()
  std::vector<std::string> keys_;                      // of the write that is judged, encoded
};

}  // namespace flux::node
