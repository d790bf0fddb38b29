// Judges requests to api::KvService, as the Redis commands that do the same. For doors whose requests have that form.
#pragma once

#include <string_view>

#include "api/kv_service.h"
#include "server/access/principal.h"

namespace flux::server::access {

// As Principal::check(), for all commands of a request. A keyspace other than the default one needs the right to SELECT
// it; if its name is not given, the right to SELECT any.
Status check_write(Principal& principal, const api::WriteRequest& request, std::string_view keyspace = {});
Status check_read(Principal& principal, const api::ReadRequest& request, std::string_view keyspace = {});
// For a door that knows that its client has asked for GET or MGET. The two functions above also take the right to
// any command that shows as much.
Status check_get(Principal& principal, std::string_view keyspace, std::span<const std::string_view> keys,
                 bool is_batch = false);
// For a read that lists keys without values, if its answer will have only those that the user may read.
Status check_listing(Principal& principal, const api::ReadRequest& request, std::string_view keyspace);
// For a read of loaded scripts. A user gets the text of a script if they know its SHA-1 and may run it.
Status check_script_read(Principal& principal, const api::ReadRequest& request, std::string_view keyspace);

}  // namespace flux::server::access
