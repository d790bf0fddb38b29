// POST /command: the commands of lists, sets, sorted sets and streams.
#pragma once

#include "server/http/openapi.h"

namespace flux::server::http {

void add_command_operation(Operations& operations);

}  // namespace flux::server::http
