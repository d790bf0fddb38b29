// A command of src/types at a door that does not speak RESP.
#pragma once

#include "base/entropy.h"
#include "server/loop_services.h"
#include "types/call.h"

namespace flux::server {

// As types::Call::parse(), and kPrecondition if the cluster lacks the version of the command.
inline Result<types::Call> parse_type_call(std::span<const std::string_view> words, api::KeyspaceRef keyspace,
                                           const LoopServices& services) {
  FLUX_TRY(types::Call call, types::Call::parse(words, services.loop->wall_now(), random_id()));
  const Status reached = check_version_reached(call.version(), services.admin->cluster_version());
  // A node that is starting does not know the version yet. Its leader does.
  if (!reached.ok() && !services.admin->groups_of(keyspace).empty()) return reached;
  return call;
}

}  // namespace flux::server
