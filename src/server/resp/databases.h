// The numbered databases of Redis, whose keyspaces are created when they are first used.
#pragma once

#include <absl/functional/any_invocable.h>

#include <optional>
#include <string>

#include "server/resp/command.h"

namespace flux::server::resp {

// `done` gets OK once this node knows the keyspace. The caller must keep the session alive.
void create_database(Session& session, std::string name, absl::AnyInvocable<void(const Status&)> done);

// The database that a SELECT, a MOVE or a COPY names.
std::optional<std::string_view> database_named_by(const Command& command, Arguments arguments);

bool may_select(const acl::User& user, std::string_view database);

}  // namespace flux::server::resp
