// The node, as scripts and transactions over groups see it.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string_view>
#include <vector>

#include "api/admin_service.h"
#include "api/script_engine.h"
#include "kv/state_machine.h"
#include "node/replica/admission.h"
#include "node/replica/options.h"
#include "node/replica/requests.h"
#include "node/replica/spare_engines.h"

namespace flux::node {

// How long one request may hold up the loop, and all requests of an entry.
inline constexpr Micros kScriptOnLoopMax = Millis(2);
inline constexpr Micros kEntryOnLoopMax = Millis(10);
// The first run may only seem slow: the script had to be compiled, or the process lost its processor.
inline constexpr uint8_t kRunsOnLoop = 2;

inline Status script_was_killed() { return {ErrorCode::kPrecondition, "Script killed by user with SCRIPT KILL..."}; }

inline Status script_took_too_long() {
  return {ErrorCode::kPrecondition,
          "the script or transaction, or a slow one before it, did not end in time (--request-timeout); nothing was "
          "written"};
}

// The means of a node to run scripts.
struct Scripting {
  // Thread-safe. Null: scripts are refused.
  std::function<std::unique_ptr<api::ScriptEngine>()> make_engine;
  env::Executor* thread = nullptr;                   // for slow scripts
  std::shared_ptr<SpareEngines> spare_engines = {};  // null: no script is rehearsed
};

// The groups that own the keys, in one configuration. Immutable.
class Placement {
 public:
  virtual ~Placement() = default;
  // kNoGroup: the keyspace is not known.
  virtual GroupId owner_of(std::string_view encoded_key) const = 0;
  struct Piece {
    GroupId group;
    api::KeyRange range;
  };
  // Cuts a range of one keyspace where its owner changes. Empty if the keyspace is not known.
  virtual std::vector<Piece> pieces_of(const api::KeyRange& range) const = 0;
  // The ranges of the keyspaces that FLUSHALL empties.
  virtual std::vector<api::KeyRange> flushed_ranges() const = 0;
  virtual std::optional<api::KeyspaceRef> find_keyspace(std::string_view name) const = 0;
  // REQUIRES: the group owns keys.
  virtual ConfigNum born_of(GroupId group) const = 0;
  // Whether a group has certainly ended. False if it is too new for this configuration.
  virtual bool is_gone(GroupId group, ConfigNum born) const = 0;
};

class TxnHost {
 public:
  virtual ~TxnHost() = default;
  virtual env::Loop& loop() = 0;
  // The time of writes: the wall clock, unless it is far ahead of those of most nodes.
  virtual WallMillis wall_now() = 0;
  virtual const ReplicaOptions& replica_options() const = 0;
  virtual Admission& admission() = 0;
  virtual const Scripting& scripting() const = 0;
  // The engine of this loop. REQUIRES: scripting() can make one.
  virtual api::ScriptEngine& script_engine() = 0;
  virtual std::shared_ptr<const Placement> placement() const = 0;
  // Calls `done` in a later turn, once placement() has all that the controller committed before this call.
  virtual void catch_up(api::AdminDone done) = 0;
  // Sends an encoded kv::Step to the leader of a group. `done` runs in a later turn. If its status is OK, the reply has
  // one result.
  virtual void send_step(GroupId group, std::string request, api::WriteDone done) = 0;
};

}  // namespace flux::node
