#include "commands/call.h"

#include <fmt/core.h>

namespace flux::commands {

std::optional<api::KeyspaceRef> Call::other_keyspace(std::string_view database) {
  const std::string_view name = commands::keyspace_name(database);
  if (!may_select(database)) {
    reply_error("NOPERM this user has no permissions to select the other database");
    return std::nullopt;
  }
  const Result<api::KeyspaceRef> found = find_keyspace(name);
  if (found.ok()) return *found;
  if (found.status().code() != ErrorCode::kNotFound) {
    refuse(found.status().message());
  } else if (is_numbered_database(database)) {
    refuse(fmt::format("database {} does not exist yet; select it once over RESP", name));
  } else {
    reply_error(no_keyspace(name));
  }
  return std::nullopt;
}

}  // namespace flux::commands
