// The border between a node, which knows no language, and an interpreter of scripts, which knows no log
// (docs/design/0019-programs.md).
#pragma once

#include <absl/functional/function_ref.h>

#include <span>
#include <string_view>

#include "api/kv_service.h"

namespace flux::api {

// A commit in the group that runs a script.
struct CommitCopies {
  uint32_t followers = 0;  // so many have it at least
  bool are_synced = true;
};

// The keys of the cluster, as a running script sees them: with its own changes, and at one time.
class ScriptStore {
 public:
  // Carries out the commands at once. An error ends the script, like abort().
  virtual WriteReply run(std::span<const Command> commands) = 0;
  // Visits the keys from the encoded key `from` on, until `visit` returns false. An error ends the script.
  virtual Status for_each_key(std::string_view from, absl::FunctionRef<bool(std::string_view key)> visit) = 0;
  // Ends the script without effects, also inside pcall. For errors that Redis would not raise: no script expects them.
  virtual void abort(std::string_view why) = 0;

  virtual KeyspaceRef keyspace() const = 0;
  // For UseKeyspace. nullopt: there is none, or the script has to end.
  virtual std::optional<KeyspaceRef> find_keyspace(std::string_view name) = 0;
  // If set, math.random begins with it. A script that runs again must then draw the same keys.
  virtual std::optional<uint64_t> random_seed() const { return std::nullopt; }
  // The time of day. It goes on, unlike the clock by which keys expire.
  virtual WallMillis wall_now() const = 0;
  virtual bool is_out_of_memory() const = 0;
  virtual CommitCopies commit_copies() const { return {}; }
  // Whether this run only lets a disk read the script's data. It must leave no trace, also not in an audit log.
  virtual bool is_rehearsal() const { return false; }
  // The script must ask this often, and end if it is true. It then has no effects.
  virtual bool must_stop() = 0;

 protected:
  ~ScriptStore() = default;
};

// Not thread-safe.
class ScriptEngine {
 public:
  virtual ~ScriptEngine() = default;
  // An error fails the script's whole request, without effects.
  virtual Status run(const Script& script, ScriptStore& store, CommandResult& result) = 0;
  // False if its text shows that the script uses only the keys that it declares.
  virtual bool may_use_other_keys(const Script& script) = 0;
};

}  // namespace flux::api
