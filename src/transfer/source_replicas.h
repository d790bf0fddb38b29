// Closes the replicas of a source, so that none takes writes after a failover. Redis does not pass settings on.
#pragma once

#include "transfer/source.h"

namespace flux::transfer {

// A master refuses writes while it has fewer replicas than this setting says. It works in a cluster too.
inline constexpr const char* kReplicasWanted = "min-replicas-to-write";
inline constexpr const char* kReplicaLagMax = "min-replicas-max-lag";
inline constexpr const char* kTooManyReplicas = "1000";

// Sets that on each replica of a server, and on theirs. Returns a line for the operator about each one, which names it
// also if it stays open.
std::string close_replicas(const Source& source, tool::RespClient& server);

}  // namespace flux::transfer
