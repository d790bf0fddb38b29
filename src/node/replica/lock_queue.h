// Tells a leader which requests of its next entry must wait for the locks of transactions
// (docs/design/0033-transactions.md). A request waits for the holders of its keys, and for older requests that wait for
// them. The Locks and Finishes of the entry count already.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <absl/container/btree_map.h>

#include <map>
#include <set>
#include <string>
#include <vector>

#include "kv/state_machine.h"
#include "node/replica/requests.h"

namespace flux::node {

// The encoded keys and ranges that a request needs free.
struct Footprint {
  std::vector<std::string> keys;
  std::vector<api::KeyRange> ranges;
  std::optional<kv::BatchId> batch;  // of a Lock
  std::optional<kv::Age> age;        // none: the request gets one when it begins to wait
  bool is_only_against_locks = false;

  static Footprint of(const api::DecodedRequest& request);
  static Footprint of(const kv::Lock& step);
};

class LockQueue {
 public:
  explicit LockQueue(kv::StateMachine& state_machine) : state_machine_(state_machine) {}

  // REQUIRES: the state machine has applied all earlier entries.
  void begin_entry();
  void grant(const kv::Lock& step) { granted_.add(kv::lock_of(step, Version())); }
  void release(const kv::BatchId& id) { released_.insert(id), granted_.remove(id); }
  bool has_released() const { return !released_.empty(); }
  bool is_released(const kv::BatchId& id) const { return released_.contains(id); }
  // Whether there may be a lock after this entry.
  bool has_locks() const { return !state_machine_.locks().empty() || !granted_.empty(); }
  const kv::HeldLock* holder_of(std::string_view key) const;

  struct Conflicts {
    std::set<kv::BatchId> to_wound;  // the holders that are not older than the request
    std::vector<std::string_view> keys;
    bool any = false;
  };
  // `number` is that of the request's waiter.
  Conflicts conflicts_of(const Footprint& footprint, uint64_t number) const;
  // Makes younger requests wait for this one. Returns since when it has waited.
  MonoTime add_waiter(const Footprint& footprint, uint64_t number, MonoTime now);
  // Forgets all footprints, and puts the oldest writes first. Plain writes keep their order. All of them keep their
  // ages.
  void take_waiters(std::vector<WaitingWrite>& writes);
  void forget_footprints();
  // Call it when a request waits no more, or none does.
  void forget_age(uint64_t number) { arrivals_.erase(number); }
  void forget_ages() { arrivals_.clear(); }

 private:
  struct Arrival {
    kv::Age age;
    MonoTime at;
  };
  struct WaitingRange {
    api::KeyRange range;
    kv::Age age;
    bool is_only_against_locks = false;
  };

  kv::StateMachine& state_machine_;
  kv::Locks granted_;
  std::set<kv::BatchId> released_;
  absl::btree_map<std::string, kv::Age, std::less<>> waiting_keys_;  // to the age of the oldest waiter
  std::vector<WaitingRange> waiting_ranges_;
  std::map<uint64_t, Arrival> arrivals_;  // by number
};

}  // namespace flux::node
