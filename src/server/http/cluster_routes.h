// GET /cluster and /cluster/replication, and the POST requests that change the cluster.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "api/admin_service.h"
#include "api/cluster.h"
#include "server/http/message.h"

namespace flux::server::http {

// The paths of these POST requests without "/cluster/", for example "node/add".
std::vector<std::string_view> cluster_changes();
bool is_cluster_change(std::string_view path);

// Reads the change that a POST asks for. kInvalidArgument names the field that is wrong. REQUIRES:
// is_cluster_change(path).
Result<api::ClusterChange> cluster_change(std::string_view path, std::string_view body);

void get_cluster(const Request& request, api::AdminService& admin, Respond respond);
void get_replication(api::AdminService& admin, Respond respond);
// REQUIRES: is_cluster_change(request.path).
void post_cluster(const Request& request, api::AdminService& admin, Respond respond);

}  // namespace flux::server::http
