// The part of a worker's replicas in comparisons: keeps each state at a kv::Check, scans it on request, and replaces
// the damaged files that the scan finds.
#pragma once

#include <map>
#include <memory>

#include "base/lifetime.h"
#include "node/snapshots.h"
#include "node/upkeep/scrub_messages.h"
#include "node/upkeep/scrub_scan.h"

namespace flux::node::scrub {

// Owned by its worker; not thread-safe.
class Checks {
 public:
  Checks(const WorkerParts& parts, Snapshots& snapshots) : parts_(parts), snapshots_(snapshots) {}

  // Keeps the replica's present state, in place of that of an earlier check.
  void take(Replica& replica);
  // See AskHash. The first call begins the scan, so a follower that catches up wastes no work on old checks.
  Result<Finding> ask(const Replica& replica, Index index);
  // Gives up the checks that nobody asks for, and all of them near the memory limit. Call it at intervals.
  void drop_unwanted();
  void forget(GroupId group);

 private:
  struct Check {
    Index index;
    MonoTime asked_at;
    // Shared with the slice that runs. Timers must not own it: they may outlive the engine.
    std::shared_ptr<Scan> scan;
    bool has_begun = false;
    Finding finding;
  };

  // Null if the scan was given up.
  Check* find(GroupId group, const std::weak_ptr<Scan>& scan);
  void run_slice(GroupId group, const std::weak_ptr<Scan>& scan);
  void finish(GroupId group, Check& check);
  void heal(GroupId group, const Scan::Report& report);

  const WorkerParts parts_;
  Snapshots& snapshots_;
  std::map<GroupId, Check> checks_;
  Lifetime lifetime_;
};

}  // namespace flux::node::scrub
