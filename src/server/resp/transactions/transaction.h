// The state of a connection from WATCH or MULTI up to EXEC. No other node knows of it: EXEC sends the watched versions
// as the guards of one program, so a transaction outlives changes of the leader and moves of shards.
#pragma once

#include <algorithm>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "server/resp/command.h"
#include "server/resp/pipeline/request_order.h"
#include "server/resp/pubsub/pubsub.h"
#include "server/resp/scripts/function_set.h"
#include "server/resp/scripts/script_cache.h"

namespace flux::server::resp {

class Transaction {
 public:
  struct Queued {
    const Command* command;
    ScriptPtr script;  // null unless the command runs a script that is known
    size_t first;      // its arguments, in ends_
    size_t count;
  };

  struct Seen {
    bool exists = false;
    Version version;  // of the key; if it is absent, of its group
    std::string keyspace_name = {};
  };

  // The first state of a key counts.
  void watch(api::KeyspaceRef keyspace, std::string_view key, Seen seen);
  const std::map<std::string, Seen>& watched() const { return watched_; }  // by encoded key

  void add(const Command& command, Arguments arguments, ScriptPtr script);
  const std::vector<Queued>& queue() const { return queue_; }
  // The database of the last SELECT in the queue; empty if there is none.
  std::string_view selected() const { return selected_; }
  // Completes the touch of the EXEC.
  void add_to(Touch& touch) const {
    for (const Queued& each : queue_) {
      const Command& command = *each.command;
      touch.wakes = touch.wakes || command.wakes_waiters;
      if (command.needs_connection() && !command.runs_script() && !command.publishes()) touch.reads_afterwards = true;
    }
  }
  // Valid until the next call of any member.
  Arguments arguments_of(const Queued& queued);

  // An error if the transaction cannot take so many more keys or commands, with these arguments.
  Status check_room(size_t commands, Arguments arguments) const;
  size_t bytes() const { return words_.size() + ends_.size() * sizeof(uint32_t) + other_bytes_; }

  bool is_queuing = false;  // since MULTI
  bool is_aborted = false;  // a command was refused since then: EXEC answers EXECABORT
  bool is_dirty = false;    // a WATCH has failed: EXEC answers as if its key had changed

  // The libraries as the first queued commands will leave them (commands_function.cc).
  struct FunctionDraft {
    size_t commands_seen = 0;
    FunctionSetPtr functions;  // null: these commands change none
  };
  FunctionDraft function_draft;

 private:
  std::map<std::string, Seen> watched_;
  std::vector<Queued> queue_;
  std::string words_;           // the arguments of all commands, one after another
  std::vector<uint32_t> ends_;  // the end of each in words_
  size_t other_bytes_ = 0;      // watched keys and scripts
  std::vector<std::string_view> views_;
  std::string selected_;
};

// --- commands_transaction.cc -----------------------------------------------------------------------------------------

// Whether the command waits for EXEC after MULTI.
inline bool is_queued(const Command& command) {
  return command.in_multi != InMulti::kAtOnce && command.in_multi != InMulti::kCommits;
}
// Queues the current request of a session, and answers it.
void queue_command(Session& session, Arguments arguments);

// --- Scripts (commands_script.cc), alone or in a transaction ---------------------------------------------------------

inline constexpr Rules kRunsScript =
    kOfConnection.with(Effect::kWrite).with(InMulti::kScript).with(InPause::kWaitsAsWrite);
inline constexpr Rules kRunsReadOnlyScript = kRunsScript.with(InPause::kWaitsAsRead);

// The script of an EVAL or EVALSHA; null if it is not known, or too long. A new text is remembered and stored.
ScriptPtr resolve_script(Session& session, const Command& command, Arguments arguments);

// The library of the current FCALL; null if there is no such function. An error: the catalog could not be read.
Result<ScriptPtr> resolve_function(Session& session, Arguments arguments);
// Runs the current request, which is no part of a transaction, and answers it. `script` is as for ScriptPlan.
void run_script(Session& session, Arguments arguments, const ScriptText* script);
// SCRIPT KILL and FUNCTION KILL.
void kill_scripts(Session& session, Arguments);

// How a script or a transaction relates to the other requests of its connection.
struct ProgramTraits {
  size_t bytes = 0;                 // about
  bool may_use_other_keys = false;  // than it names
  bool publishes = false;           // perhaps
};

// The commands that run a script or a function. They point into this object, the arguments, the script and the
// session's account.
struct ScriptPlan {
  // `keyspace`: its name. The script runs in the group of its first key; without one, in that of `other_key`.
  ScriptPlan(Session& session, const Command& command, Arguments arguments, const ScriptText* script,
             std::string_view keyspace, std::string_view other_key);
  ScriptPlan(const ScriptPlan&) = delete;

  std::string error;                   // if set, it is the reply, and there are no commands
  std::vector<api::Command> commands;  // api::declared() for each key, then the script
  std::string bytes;
  ProgramTraits traits;
  // Without declared keys, nothing would keep later writes of the connection in other groups behind a slow script.
  bool pauses = false;
};

std::vector<Message> messages_of_script(const api::CommandResult& result);
// Returns the reply of a committed script, which points into `result`. Unless it `has_published`, it does so now.
std::string_view finish_script(Session& session, const api::CommandResult& result, bool has_published);

}  // namespace flux::server::resp
