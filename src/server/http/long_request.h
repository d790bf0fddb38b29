// POST /long carries another request in its body. A key has up to 64 KiB and a header only 8, and browsers cannot send
// the keys "." and ".." in a path.
#pragma once

#include "server/http/openapi.h"

namespace flux::server::http {

// Replaces the method, the target and the body of a request by those in its body: "METHOD TARGET\n", then the inner
// body. The headers stay. Returns the inner operation, or null if there is none; its rights are not checked yet.
Result<const Operation*> unwrap_long_request(const Operations& operations, Request& request);

}  // namespace flux::server::http
