// The replicated state of a group, as far as it is in memory, and the draft through which the rest is read and changed.
// All parts of the state machine work on it; it knows none of them.
//
// Not thread-safe.
#pragma once

#include <algorithm>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "api/command_scope.h"
#include "api/request_codec.h"
#include "base/log_entry.h"
#include "kv/change_feeds.h"
#include "kv/draft.h"
#include "kv/indexes.h"
#include "kv/locks.h"
#include "kv/sessions.h"
#include "kv/shard_command.h"
#include "kv/shards.h"
#include "kv/system_state_machine.h"
#include "kv/watched_keys.h"

namespace flux::kv {

// The keys of so many commands or reads are fetched from memory together.
inline constexpr size_t kWindow = 16;

// The entry that is being applied, or was applied last.
struct EntryState {
  Version stamp;
  Term term;
  bool is_of_version_0 = false;
  // Values that its commands have returned and written.
  size_t returned_bytes = 0;
  size_t written_bytes = 0;
  // The same for requests that only read. Replicas differ in these three.
  size_t read_bytes = 0;
  size_t firm_read_bytes = 0;    // see api::MixedRun
  std::optional<NodeId> reader;  // see StateMachine::apply(); nullopt: no read is answered
  // A request has not run as the leader expected, so later scripts may have seen a wrong state.
  bool has_diverged = false;
};

struct GroupState {
  static constexpr WallMillis kNoOwnClock{UINT64_MAX};

  // See StateMachine for the arguments.
  GroupState(GroupId of_group, engine::Engine& of_engine, const api::StateLimits& limits = {},
             SystemStateMachine* controller = nullptr, Sharding with_sharding = Sharding::kOff);
  // Reads all but the locks from the engine.
  Status load();
  // Passes the changes so far to the engine.
  Status write_draft() {
    next_deadline = std::min(next_deadline, draft.earliest_deadline());
    return draft.write_part();
  }

  // Erases a key, but not its parts.
  void erase_head(std::string_view encoded_key, Record old) {
    // Below cluster version 3 a feed takes the head of a string for its old value, and all replicas must agree.
    old.is_spread = old.is_spread && old.is_string() && rules() >= kVersion3;
    draft.erase(encoded_key, old, true);
  }

  // --- Versions and time
  // The cluster version that the log has set.
  ClusterVersion cluster_version() const { return system != nullptr ? system->version() : stored_version; }
  // The version under which the current entry was logged. A replay must decide as that version did.
  ClusterVersion rules() const { return entry.is_of_version_0 ? kVersion0 : cluster_version(); }
  // The log's clock, which decides expiry: the wall time of the newest version, or an earlier time after a repair.
  WallMillis clock() const { return clock_at(last_version); }
  WallMillis clock_at(Version version) const { return std::min(wall_of(version), own_clock); }
  // Lets a later repair know that the present versions say nothing about the time of their writes.
  void note_versions_ahead();
  // No change with this version or an earlier one is still to come.
  Version resolved_version() const { return std::min(last_version, locks.oldest_version()); }

  // --- Keys. An empty `high` is no bound.
  bool sharded() const { return sharding == Sharding::kOn; }
  bool serves(std::string_view encoded_key) const { return !sharded() || shards.serves(encoded_key); }
  bool serves(std::string_view low, std::string_view high) const { return !sharded() || shards.serves(low, high); }
  // Returns the served parts of [low, high), in order.
  std::vector<std::pair<std::string, std::string>> served_parts(std::string_view low, std::string_view high) const;
  index::Ranges served_ranges(api::KeyspaceRef keyspace) const;
  // The served keys that may lack their rows.
  index::Ranges unbuilt_of(const IndexState& index) const;
  bool is_locked(std::string_view low, std::string_view high) const;
  // OK if a command may read a key that it has not named.
  Status admit_unnamed(api::KeyspaceRef keyspace, std::string_view key) const;
  // A string of the keyspace stays packed up to this size. Cluster version 1 has no other strings, and a feed of
  // version 2 stores the whole value of each change anyway.
  size_t packed_string_bytes_max(KeyspaceId keyspace) const;
  bool has_feed(KeyspaceId keyspace) const {
    return (feeds.listens() && feeds.find(keyspace) != nullptr) || std::ranges::count(assumed_feeds, keyspace) > 0;
  }

  // --- A keyspace with an import takes only the writes of that import, and nothing in it expires. Its source decides
  // when a key ends: the command that renews a deadline may arrive long after that deadline.
  // kPrecondition if the command changes a keyspace with an import, and `client` has no session of that import.
  Status check_imports(const api::Command& command, api::KeyspaceCursor keyspaces, uint64_t client) const;
  Status check_imports(const api::DecodedRequest& request) const;
  bool is_of_import(std::string_view encoded_key) const;

  const GroupId group;
  const Sharding sharding;
  engine::Engine& engine;
  SystemStateMachine* const system;
  Shards shards;
  ChangeFeeds feeds;
  WatchedKeys watched;
  Indexes indexes;
  Draft draft;
  Sessions sessions;
  Locks locks;
  ClusterVersion stored_version = kVersion1;
  SetEpoch epoch;
  EntryId applied;
  Version last_version;
  // Versions never go back, so after a repair they are ahead of the clock. This is then the newest stamp since.
  WallMillis own_clock = kNoOwnClock;
  WallMillis next_deadline{0};                 // StateMachine::due() begins here at the latest
  WallMillis locked_deadline = types::kNever;  // the earliest one that was skipped for a lock
  bool has_unwritten = false;
  EntryState entry;

  // The feeds and shards of the group that a speculation runs ahead of (speculation.h).
  std::vector<KeyspaceId> assumed_feeds;
  const Shards* assumed_shards = nullptr;
};

}  // namespace flux::kv
