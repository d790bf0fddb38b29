// Restores a backup (docs/operations/backup.md): whole, into a cluster without keys, or some keys into a live one.
// After a kill, the same options go on.
#pragma once

#include "backup/kept_keys.h"
#include "backup/replay.h"
#include "backup/target.h"

namespace flux::backup {

struct RestoreOptions {
  std::optional<WallMillis> at;
  std::optional<api::TimelineId> timeline;
  bool best_effort = false;  // takes a cut of a torn recovery
  WorkspaceOptions workspace;

  bool is_whole = true;
  // Into a live cluster only.
  std::string keyspace;  // empty: all
  std::string as;        // empty: under its own name
  std::string prefix;
  std::optional<GroupId> group;
  bool replaces = false;
  std::string beside;  // see KeptKeys
  bool until_flush = false;
};

// What a restore will do. Making it changes nothing.
struct RestorePlan {
  RestoreOptions options;
  Inventory inventory;
  ReplayPlan replay;
  api::Cut cut;
  std::vector<Flush> flushes;       // those that it may undo
  bool has_whole_flush = true;      // the logs of all groups go on well beyond them
  bool goes_on = false;             // with a whole restore that has begun
  std::vector<std::string> caches;  // the keyspaces that get keys, and evict others
  std::vector<std::string> stores;  // the etcd stores without data that a whole restore may replace
  bool may_lack_flush = false;      // a later one may have followed the end of the stored log
  bool may_lack_start = false;      // some groups may have carried out the first one before the stored log begins
};

// The api::OpenRestore::cut of a whole restore (docs/formats/backup.md).
uint64_t mark_of(const ReplayPlan& plan);

struct Restored {
  uint64_t stored = 0;
  uint64_t kept = 0;        // the cluster has these keys already
  uint64_t expired = 0;     // their deadlines have passed
  Differences differences;  // among the kept keys; only with `until_flush` or `beside`
  std::vector<std::string> keyspaces;
  size_t users = 0;
  size_t scripts = 0;
  bool is_partial = false;                   // the stored log may lack a flush, or a part of one
  std::vector<std::string> notes;            // for the operator
  std::vector<std::string> repeated_values;  // some unique values that clients have taken during the restore
};

// `now`: the wall clock of this machine. If a running agent has yet to store what the options ask for, the call waits
// for it: some seconds, or up to two minutes for a flush.
Result<RestorePlan> plan_restore(const Repository& repository, const Target& target, const RestoreOptions& options,
                                 WallMillis now);
// Reads all objects that it needs before it changes anything.
Result<Restored> restore(const Repository& repository, const Target& target, const RestorePlan& plan);

}  // namespace flux::backup
