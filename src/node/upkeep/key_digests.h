// Answers api::DigestKeys.
#pragma once

#include "api/admin_service.h"
#include "api/backup_calls.h"
#include "node/router.h"

namespace flux::node {

// Reads a large value in pieces. The router must outlive the call. REQUIRES: the call has a key.
void digest_keys(Router& router, const api::DigestKeys& call, api::CallDone done);

}  // namespace flux::node
