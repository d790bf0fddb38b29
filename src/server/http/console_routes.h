// The files of the console, under /console/.
#pragma once

#include "server/http/openapi.h"

namespace flux::server::http {

void add_console_operations(Operations& operations);

}  // namespace flux::server::http
