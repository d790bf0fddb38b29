// Knows everything that the replicas of a group have agreed on: every entry and every membership. Checks their logs and
// snapshots against it.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "raft/core.h"

namespace flux::sim {

class LogOracle {
 public:
  using Report = std::function<void(std::string)>;
  explicit LogOracle(Report report) : report_(std::move(report)) {}

  // Called when a replica applies an entry. All replicas must apply the same entry at an index; returns whether this is
  // the first one.
  bool applied(const raft::Core& core, const Entry& entry);
  // The newest index that any node has applied.
  Index newest() const { return Index(entries_.empty() ? 0 : entries_.size() - 1); }

  // Log matching (Raft paper, 5.3): entries with the same index and term are equal everywhere, and so are all entries
  // before them. check_append() checks what a leader sends, check_log() the part of a log after `known`, which was
  // checked before.
  void check_append(const raft::Append& append);
  void check_log(const raft::Core& core, EntryId known);
  // Leader completeness (5.4): a new leader has all entries that were committed in earlier terms.
  void check_elected(const raft::Core& core);
  // Checks the entry that a log begins after, and the metadata of a snapshot at the applied index.
  void check_base(const raft::Core& core);
  const raft::Membership& membership_at(Index index) const {
    return std::prev(memberships_.upper_bound(index))->second;
  }

 private:
  struct Applied {
    Term term;
    uint64_t hash = 0;
    NodeId first;     // the node that applied it first
    Term applied_in;  // the term of that node: the entry was committed in this term or earlier
  };
  struct Known {
    Term previous;  // the term of the entry before it
    std::optional<uint64_t> hash;
  };
  void check_entry(EntryId id, Term previous, std::optional<uint64_t> hash);
  void check_membership_step(Index index, const raft::Membership& next);

  const Report report_;
  std::vector<Applied> entries_;                                     // by index
  absl::flat_hash_map<std::pair<uint64_t, uint64_t>, Known> known_;  // by index and term; never iterated
  // Memberships that were applied; the first is that of the founders.
  std::map<Index, raft::Membership> memberships_;
};

}  // namespace flux::sim
