// Finds the watchers of a key, at a cost that does not grow with the watchers of other keys.
//
// An interval is filed under the prefix that all its keys share. A key is looked up with each length that such a
// prefix has.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/btree_set.h>
#include <absl/container/flat_hash_map.h>
#include <absl/functional/function_ref.h>

#include <map>

#include "server/etcd/interval.h"

namespace flux::server::etcd {

class WatchIndex {
 public:
  struct Member {
    uint64_t stream = 0;
    int64_t watcher = 0;
    auto operator<=>(const Member&) const = default;
  };
  // It must not change the index.
  using Visit = absl::FunctionRef<void(const Member&)>;

  void add(const Interval& keys, Member member);
  // REQUIRES: it was added with these keys.
  void remove(const Interval& keys, Member member);

  // Skips the watchers that an earlier call with the same `round` has visited. REQUIRES: round is not 0.
  void visit(std::string_view key, uint64_t round, Visit visit);
  // Looks at all intervals.
  void visit_overlapping(const Interval& keys, Visit visit) const;

 private:
  struct Watchers {
    absl::btree_set<Member> members;
    uint64_t round = 0;
  };

  absl::flat_hash_map<std::string, std::map<Interval, Watchers>> by_prefix_;
  absl::btree_map<size_t, size_t> lengths_;  // the number of prefixes with each length
};

}  // namespace flux::server::etcd
