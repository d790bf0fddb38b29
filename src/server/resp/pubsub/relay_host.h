// Serves what gateways relay to this node (server/relay.h).
#pragma once

#include <memory>

#include "server/relay.h"

namespace flux::server::resp {

struct SessionContext;

// The host may outlive the context only to be destroyed.
std::unique_ptr<RelayHost> make_relay_host(std::weak_ptr<SessionContext> context);

}  // namespace flux::server::resp
