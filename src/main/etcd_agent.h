// Keeps a program registered in etcd, and may follow the services there. It has a thread of its own, so that busy
// workers never cost the lease.
#pragma once

#include <memory>
#include <optional>
#include <thread>
#include <vector>

#include "discovery/registration.h"
#include "discovery/service_watcher.h"
#include "env/posix/epoll_loop.h"
#include "main/etcd_options.h"
#include "main/grpc_network.h"

namespace flux::main {

class EtcdAgent {
 public:
  // Does not wait for etcd. `on_services` may be null; it runs on the agent's thread. kInvalidArgument: a file for
  // TLS cannot be used.
  static Result<std::unique_ptr<EtcdAgent>> start(const EtcdOptions& options,
                                                  std::vector<discovery::Instance> instances,
                                                  discovery::ServiceWatcher::OnChange on_services = nullptr);
  ~EtcdAgent();

  // Deletes the keys of the instances, and waits up to a second for that. Call it once.
  void deregister();
  // Thread-safe. REQUIRES: there is `on_services`.
  Micros services_age() const { return watcher_->age(); }

 private:
  EtcdAgent() = default;

  GrpcNetwork network_;
  env::EpollLoop loop_;
  std::optional<discovery::Registration> registration_;
  std::optional<discovery::ServiceWatcher> watcher_;
  std::thread thread_;
};

}  // namespace flux::main
