// Fetches the script of a request, and creates the databases that it selects, before the request runs. The request
// waits meanwhile, and is then parsed again.
#pragma once

#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "server/resp/command.h"
#include "server/resp/pending_reply.h"
#include "server/resp/scripts/function_cache.h"

namespace flux::server::resp {

// Belongs to the session that its functions get.
class Preparation {
 public:
  // Whether the current request must wait. If so, begins to prepare it.
  bool must_wait(Session& session, const Command& command, Arguments arguments) {
    return command.runs_script() ? must_prepare_script(session, arguments) : must_create_database(session, arguments);
  }
  // The script of the current EVALSHA; null if it was not looked for, or not found.
  ScriptPtr take_found_script() { return std::move(found_script_); }
  // The libraries for the current FCALL, or why they could not be read.
  Result<FunctionSetPtr> take_found_functions() { return std::exchange(found_functions_, FunctionSetPtr()); }
  void forget_script() { found_script_.reset(); }

 private:
  bool must_prepare_script(Session& session, Arguments arguments);    // commands_script.cc
  bool must_prepare_function(Session& session, Arguments arguments);  // commands_function.cc
  bool must_create_database(Session& session, Arguments arguments);   // databases.cc, as the rest
  // Then the paused request runs again, as a prepared one.
  void create_databases(Session& session, Pause pause, std::vector<std::string> databases);

  bool has_prepared_ = false;  // for the request that waits
  ScriptPtr found_script_;     // of the current EVALSHA, if it is known already
  Result<FunctionSetPtr> found_functions_ = FunctionSetPtr();
};

// Returns the missing databases that the words of a call name after SELECT, MOVE or DB.
std::vector<std::string> lacking_databases_in(Session& session, Arguments call);
// Returns the missing databases that a script may use. `selections`: lua::find_selections() of its text. `of_call`:
// lacking_databases_in() its call. These count only if the script may run its arguments as a command.
std::vector<std::string> lacking_databases(Session& session, std::string_view text,
                                           std::span<const std::string_view> selections,
                                           std::vector<std::string> of_call);
// The same for a script that is known. If it is null, there are none.
std::vector<std::string> lacking_databases(Session& session, const ScriptText* script,
                                           std::vector<std::string> of_call);

}  // namespace flux::server::resp
