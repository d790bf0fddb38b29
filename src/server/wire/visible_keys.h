// Lists keys for a user who may read only some of them, as SCAN, KEYS and RANDOMKEY do at a node. No part of the answer
// comes from another key, not even the place where the scan goes on.
#pragma once

#include "api/kv_service.h"
#include "server/access/user_table.h"

namespace flux::server::wire {

// REQUIRES: access::check_listing() has allowed the request.
void read_visible_keys(api::KvService& kv, access::AccountPtr account, const api::ReadRequest& request,
                       std::string database, api::ReadDone done);

}  // namespace flux::server::wire
