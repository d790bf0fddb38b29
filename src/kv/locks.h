// The locks that transactions hold in a group (docs/formats/transactions.md). All keys are encoded.
//
// Not thread-safe.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/functional/function_ref.h>

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "kv/txn_step.h"

namespace flux::kv {

// In the family kMeta, each followed by the fields of a BatchId.
inline constexpr std::string_view kLockPrefix = "lock/";          // a HeldLock
inline constexpr std::string_view kDecisionPrefix = "decision/";  // a Decision without the group's own share
inline constexpr std::string_view kPreparedPrefix = "prepared/";  // and by the number of a Prepare: its effects

// All that one batch has locked.
struct HeldLock {
  BatchId id;
  Age age;
  Version version;  // of its first Lock. Its commit has later ones
  std::vector<std::string> keys;
  std::vector<api::KeyRange> ranges;
  static void fields(auto& self, auto& io) { io(self.id, self.age, self.version, self.keys, self.ranges); }
};

class Locks {
 public:
  Locks() = default;
  Locks(const Locks&) = delete;
  Locks& operator=(const Locks&) = delete;

  bool empty() const { return held_.empty(); }
  const std::map<BatchId, HeldLock>& all() const { return held_; }
  // These return null if there is no such lock.
  const HeldLock* find(const BatchId& id) const;
  const HeldLock* holder_of(std::string_view key) const;
  // Visits the locks that have a key in [low, high); an empty `high` is no bound.
  void for_each_holder(std::string_view low, std::string_view high,
                       absl::FunctionRef<void(const HeldLock&)> visit) const;
  // The version of the oldest lock; UINT64_MAX if there is none.
  Version oldest_version() const;

  // Adds a lock, or its keys and ranges to that of its batch. REQUIRES: no other batch holds any of them.
  const HeldLock& add(HeldLock lock);
  void remove(const BatchId& id);
  void clear();

 private:
  std::map<BatchId, HeldLock> held_;
  absl::btree_map<std::string, const HeldLock*, std::less<>> by_key_;
  std::vector<const HeldLock*> with_ranges_;
};

// The lock that a Lock with this version takes.
HeldLock lock_of(const Lock& step, Version version);

inline bool overlap(const api::KeyRange& range, std::string_view low, std::string_view high) {
  return (high.empty() || range.start < high) && (range.end.empty() || low < range.end);
}

}  // namespace flux::kv
