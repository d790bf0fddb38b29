// Carries out FUNCTION LOAD, DELETE, FLUSH and RESTORE at a node, for its own clients and for those of the wire
// protocol. The caller has checked the rights.
#pragma once

#include "api/admin_service.h"
#include "api/functions.h"

namespace flux::server::resp {

struct SessionContext;

// Call it on the loop of `context`. `done` gets the name of the library that was loaded, or an empty string; it may run
// inside the call. After an OK, no FCALL that begins runs code that the change has taken away.
void change_libraries(SessionContext& context, api::LibraryChange change, api::CallDone done);

}  // namespace flux::server::resp
