// GET /cluster and /cluster/replication, and the POST requests that change the cluster.
#pragma once

#include "admin/views.h"
#include "server/http/json.h"
#include "server/http/openapi.h"

namespace flux::server::http {

void add_cluster_operations(Operations& operations);

// Returns a callback that answers with a view of admin/views.h, or with the error.
template <typename View>
auto respond_with(Respond respond) {
  return [respond = std::move(respond)](Result<View> view) mutable {
    if (!view.ok()) return respond(error_response(view.status()));
    respond({.body = pretty(admin::to_json(std::move(view).value()))});
  };
}

}  // namespace flux::server::http
