// The methods of each gRPC service. `services` must outlive them.
#pragma once

#include "rpc/server.h"
#include "server/loop_services.h"

namespace flux::server::grpc {

void add_kv_methods(rpc::Methods& methods, const LoopServices& services);
void add_watch_method(rpc::Methods& methods, const LoopServices& services);  // KV/Watch
void add_cluster_methods(rpc::Methods& methods, const LoopServices& services);
void add_index_methods(rpc::Methods& methods, const LoopServices& services);
void add_migration_methods(rpc::Methods& methods, const LoopServices& services);
// grpc.health.v1: a service is "serving" while the node is ready, see api::AdminService::readiness().
void add_health_methods(rpc::Methods& methods, const LoopServices& services);
// grpc.reflection.v1 and v1alpha, for all services that are in `methods` already.
void add_reflection_methods(rpc::Methods& methods);

}  // namespace flux::server::grpc
