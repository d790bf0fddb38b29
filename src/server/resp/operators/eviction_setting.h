// The setting maxmemory-policy. Unlike the others it does not belong to a node: the controller keeps it for each
// keyspace, and a connection sees that of its selected one. A gateway asks a node.
#pragma once

#include <absl/functional/any_invocable.h>

#include <string_view>

#include "api/admin_service.h"

namespace flux::server::resp {

class Session;

inline constexpr std::string_view kEvictionSetting = "maxmemory-policy";

// `done` gets the name of the policy, now or later. `command` is "info" or "config"; a gateway's user needs its right.
using PolicyDone = absl::AnyInvocable<void(const Result<std::string_view>&)>;
void get_eviction_policy(Session& session, std::string_view command, PolicyDone done);
// `done` may run inside the call.
void set_eviction_policy(Session& session, api::EvictionPolicy policy, api::AdminDone done);

// The same at a node, for a keyspace with this name.
std::string_view eviction_policy_name(const api::AdminService& admin, std::string_view keyspace);
void set_eviction_policy(api::AdminService& admin, std::string_view keyspace, api::EvictionPolicy policy,
                         api::AdminDone done);

}  // namespace flux::server::resp
