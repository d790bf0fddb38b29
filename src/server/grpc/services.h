// The methods of each gRPC service. `services` must outlive them.
#pragma once

#include "rpc/server.h"
#include "server/gate.h"

namespace flux::server::grpc {

// Health checks and reflection need no login, and so do not wait for one.
inline bool is_open_to_all(std::string_view path) { return path.starts_with("/grpc."); }

// The methods of one loop. Each runs only behind the gate.
class Methods {
 public:
  explicit Methods(rpc::Methods& all) : all_(all) {}
  void add(const std::string& path, const Policy& policy, rpc::Method method);
  const rpc::Methods& all() const { return all_; }

 private:
  rpc::Methods& all_;
};

void add_kv_methods(Methods& methods, const LoopServices& services);
void add_watch_method(Methods& methods, const LoopServices& services);  // KV/Watch
void add_cluster_methods(Methods& methods, const LoopServices& services);
void add_index_methods(Methods& methods, const LoopServices& services);
void add_migration_methods(Methods& methods, const LoopServices& services);
// grpc.health.v1: a service is "serving" while the node is ready, see api::AdminService::readiness().
void add_health_methods(Methods& methods, const LoopServices& services);
// grpc.reflection.v1 and v1alpha, for all services that are in `methods` already.
void add_reflection_methods(Methods& methods);

}  // namespace flux::server::grpc
