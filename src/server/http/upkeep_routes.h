// The routes of backups, restores, recoveries and scrubs.
#pragma once

#include "server/http/openapi.h"

namespace flux::server::http {

void add_upkeep_operations(Operations& operations);

}  // namespace flux::server::http
