// Who the client is, and which users there are.
#pragma once

#include "server/http/openapi.h"

namespace flux::server::http {

void add_user_operations(Operations& operations);

}  // namespace flux::server::http
