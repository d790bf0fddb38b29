// Secondary indexes over HTTP: /indexes, /search and /verify (docs/guides/indexes.md).
#pragma once

#include "server/http/openapi.h"

namespace flux::server::http {

void add_index_operations(Operations& operations);

}  // namespace flux::server::http
