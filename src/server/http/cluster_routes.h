// GET /cluster and /cluster/replication, and the POST requests that change the cluster.
#pragma once

#include "server/http/openapi.h"

namespace flux::server::http {

void add_cluster_operations(Operations& operations);

}  // namespace flux::server::http
