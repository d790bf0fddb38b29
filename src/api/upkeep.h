// The controller's records of backups, restores, recoveries, scrubs and imports. Value types.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/fields.h"
#include "base/log_entry.h"
#include "base/types.h"

namespace flux::api {

// Both are random; 0 is none.
using TimelineId = StrongId<struct TimelineIdTag>;
using RepositoryId = StrongId<struct RepositoryIdTag>;

inline constexpr size_t kTimelinesMax = 64;
inline constexpr size_t kBackupReportsMax = 16;

// What a fork costs, and what the nodes without it can still do (docs/operations/replicas.md#verdicts). The worst is
// last.
enum class Verdict : uint8_t {
  kNoLoss = 1,    // no acknowledged write is lost; the old primary can neither commit nor read linearizably
  kFenced = 2,    // later writes are lost; the old primary has stopped by the time that the cluster serves again
  kUnfenced = 3,  // later writes are lost; the old primary may go on serving
};
constexpr Verdict last_of(Verdict) { return Verdict::kUnfenced; }
constexpr const char* name_of(Verdict verdict) {
  return verdict == Verdict::kNoLoss ? "no_loss" : verdict == Verdict::kFenced ? "fenced" : "unfenced";
}

// The place where a recovery has ended the old log of a group.
struct Fork {
  GroupId group;
  EntryId last;     // the newest entry that was kept
  WallMillis time;  // of the newest write that was kept; 0: there is none
  NodeId node;      // whose log was kept
  Verdict verdict = Verdict::kUnfenced;
  uint64_t wait_ms = 0;          // the old leader may act for so long after the survivors have left it
  WallMillis last_contact = {};  // of a survivor with that leader; 0: none since they started
  uint64_t missing = 0;          // entries after `last` that the leader had named as committed
  static void fields(auto& self, auto& io) {
    io(self.group, self.last, self.time, self.node, self.verdict, self.wait_ms, self.last_contact, self.missing);
  }
  bool operator==(const Fork&) const = default;
};

// One history of the cluster's logs. Entries of two timelines never continue each other.
struct Timeline {
  enum class Cause : uint8_t { kFirstBackup = 1, kRestore = 2, kRecovery = 3 };
  friend constexpr Cause last_of(Cause) { return Cause::kRecovery; }

  TimelineId id;
  Cause cause = Cause::kFirstBackup;
  WallMillis began;
  std::vector<Fork> forks;        // kRecovery: of the groups that had no quorum
  std::set<GroupId> dropped;      // kRecovery: the groups without a survivor
  std::set<NodeId> removed = {};  // kRecovery: the nodes that did not survive
  static void fields(auto& self, auto& io) {
    io(fixed(self.id), self.cause, self.began, self.forks, self.dropped, self.removed);
  }
  bool operator==(const Timeline&) const = default;
};

// The progress of the agent that writes to one repository.
struct BackupReport {
  std::string place;  // the repository, for people
  TimelineId timeline;
  WallMillis reported;
  WallMillis complete_at;                // the repository has every write before this time; 0: it has no cut yet
  bool is_continuous = false;            // `fluxkv backup run`
  std::map<GroupId, Index> needs_after;  // the agent has yet to fetch the entries after these
  static void fields(auto& self, auto& io) {
    io(self.place, fixed(self.timeline), self.reported, self.complete_at, self.is_continuous, self.needs_after);
  }
  bool operator==(const BackupReport&) const = default;
};

// A whole restore that has begun and not ended.
struct OpenRestore {
  RepositoryId repository;
  uint64_t cut = 0;            // the sequence number of its object
  bool is_loading = false;     // false: the cluster may still have keys of its clients
  std::string loaded_through;  // an encoded key of the backup; all keys up to it are loaded
  static void fields(auto& self, auto& io) {
    io(fixed(self.repository), self.cut, self.is_loading, self.loaded_through);
  }
  bool operator==(const OpenRestore&) const = default;
};

// An import from Redis into a keyspace (docs/design/0035-imports.md).
struct OpenImport {
  uint32_t id = 0;          // the upper half of the client numbers of its sessions
  std::string source;       // for people
  bool is_loading = false;  // false: the keyspace may still have keys of its clients
  uint64_t loaded = 0;      // so many keys of the files are loaded
  static void fields(auto& self, auto& io) { io(self.id, self.source, self.is_loading, self.loaded); }
  bool operator==(const OpenImport&) const = default;
};
constexpr uint32_t import_of_client(uint64_t client) { return static_cast<uint32_t>(client >> 32); }

// The newest comparison of the replicas of a group.
struct ScrubRecord {
  WallMillis time;                    // 0: the group was never compared
  Index index;                        // of the entry at which the replicas took their snapshots
  std::map<NodeId, uint64_t> hashes;  // of the replicas that answered
  // The hash of a majority of the voters, or of the node that an operator trusts. None: there is no such hash.
  std::optional<uint64_t> trusted;
  std::set<NodeId> wrong;                // their hash is not the trusted one, and they are not repaired yet
  std::map<NodeId, std::string> damage;  // what the replicas have found in their files
  uint64_t repairs = 0;                  // of all comparisons so far
  bool is_requested = false;             // the next comparison is due at once
  static void fields(auto& self, auto& io) {
    io(self.time, self.index, self.hashes, self.trusted, self.wrong, self.damage, self.repairs, self.is_requested);
  }
  bool operator==(const ScrubRecord&) const = default;
};

// Whether replicas differ, and are not repaired yet.
inline bool has_diverged(const ScrubRecord& record) {
  const auto differs = [&](const auto& each) { return each.second != record.hashes.begin()->second; };
  return !record.wrong.empty() || (!record.trusted && std::ranges::any_of(record.hashes, differs));
}

struct Upkeep {
  std::vector<Timeline> timelines;  // oldest first; empty until the first backup
  TimelineId recovery;              // the timeline of the newest recovery
  uint64_t recoveries = 0;
  uint64_t restore_steps = 0;  // how often a whole restore has begun or ended. Invariant: odd if `restore` is set
  std::optional<OpenRestore> restore;
  std::map<RepositoryId, BackupReport> backups;
  uint64_t scrub_every_ms = 24 * 3'600'000;  // 0: only on request
  std::map<GroupId, ScrubRecord> scrubs;
  uint64_t import_steps = 0;  // how often the keyspaces or ids of `imports` have changed
  std::map<KeyspaceId, OpenImport> imports;

  TimelineId timeline() const { return timelines.empty() ? TimelineId() : timelines.back().id; }
  static void fields(auto& self, auto& io) {
    io(self.timelines, fixed(self.recovery), self.recoveries, self.restore_steps, self.restore, self.backups,
       self.scrub_every_ms, self.scrubs, self.import_steps, self.imports);
  }
  bool operator==(const Upkeep&) const = default;
};

}  // namespace flux::api
