// Everything that the HTTP door of a gateway can do. The services of the door must be those of a gateway::Worker.
#pragma once

#include "server/http/openapi.h"

namespace flux::gateway {

const server::http::Operations& operations();

}  // namespace flux::gateway
