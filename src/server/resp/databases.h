// The numbered databases of Redis, whose keyspaces are created when they are first used.
#pragma once

#include <absl/functional/any_invocable.h>

#include <string>

#include "server/resp/command.h"

namespace flux::server::resp {

// `done` gets OK once this node knows the keyspace. The caller must keep the session alive.
void create_database(Session& session, std::string name, absl::AnyInvocable<void(const Status&)> done);

}  // namespace flux::server::resp
