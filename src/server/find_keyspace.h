// Finds a keyspace that a client has named.
#pragma once

#include <fmt/core.h>

#include "api/admin_service.h"
#include "api/key_text.h"
#include "api/system_keys.h"

namespace flux::server {

// Errors: kNotFound; kPrecondition if it is reserved; kUnavailable while a node that has just started knows no keyspace
// at all.
inline Result<api::KeyspaceRef> find_keyspace(const api::AdminService& admin, std::string_view name) {
  if (const std::optional<api::KeyspaceRef> found = admin.keyspace(name)) return *found;
  FLUX_RETURN_IF_ERROR(api::check_not_reserved(name));
  if (!admin.keyspace(api::kDefaultKeyspaceName)) return Status(ErrorCode::kUnavailable, "the node is starting");
  return Status(ErrorCode::kNotFound, fmt::format("there is no keyspace '{}'", api::key_text(name)));
}

}  // namespace flux::server
