// The fields of a hash, and the type and expiry of a key of any type.
#pragma once

#include "server/http/openapi.h"

namespace flux::server::http {

void add_field_operations(Operations& operations);

}  // namespace flux::server::http
