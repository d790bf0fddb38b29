// The changes that gateways make to the catalog, the keys of group 0: scripts, libraries, and the counters of
// --rate-shared. The request only says what is wanted; no command of a client reaches the catalog as it is.
#pragma once

#include <functional>
#include <string_view>

#include "api/functions.h"
#include "server/access/principal.h"
#include "server/loop_services.h"

namespace flux::server::wire {

// The scripts of a node. The functions run on `loop`. Null: the node has no scripts.
struct ScriptControl {
  std::function<void(env::Loop& loop, std::string_view text, api::AdminDone done)> load;
  std::function<void(env::Loop& loop, api::AdminDone done)> flush;
  std::function<void(env::Loop& loop, api::LibraryChange change, api::CallDone done)> change_libraries = {};
};

// Judges a request and carries it out. `done` may run inside the call. docs/protocols/wire.md lists the requests.
void write_catalog(const LoopServices& services, const ScriptControl& scripts, access::Principal& principal,
                   const api::WriteRequest& request, api::WriteDone done);

}  // namespace flux::server::wire
