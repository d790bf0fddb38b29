// The methods that read a whole store, page by page.
#pragma once

#include "server/etcd/call.h"

namespace flux::server::etcd {

void handle_snapshot(const CallPtr& call);
// The hash covers the keys of one revision, with their states and values.
void handle_hash(const CallPtr& call);

}  // namespace flux::server::etcd
