// `fluxkv gateway`: a gateway with its threads and doors.
#pragma once

#include "main/gateway_options.h"

namespace flux::main {

// Runs until SIGTERM or SIGINT, and then until the requests under way are answered.
Status run_gateway(const GatewayOptions& options);

}  // namespace flux::main
