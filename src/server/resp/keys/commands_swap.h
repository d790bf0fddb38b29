// SWAPDB runs as a script that moves the keys. So it is atomic, and watchers, blocked clients, feeds and indexes follow
// as after any other write. It takes time for each key.
#pragma once

#include "server/resp/command.h"
#include "server/resp/scripts/script_cache.h"

namespace flux::server::resp {

// It takes the two databases as its arguments.
const ScriptText& swapping_script();
// The reason why the session may not run this SWAPDB; empty if it may.
std::string refusal_of_swap(Session& session, Arguments arguments);

}  // namespace flux::server::resp
