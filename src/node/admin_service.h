// The service for operators, which the HTTP door and fluxctl use.
#pragma once

#include <atomic>
#include <memory>

#include "api/admin_service.h"
#include "api/kv_service.h"
#include "node/control/controller.h"
#include "node/control/leaders.h"
#include "node/control/user_registry.h"
#include "node/upgrader.h"
#include "node/upkeep/parts.h"
#include "node/worker.h"

namespace flux::node {

// The parts of a node that its admin services use. They outlive the services.
struct AdminParts {
  NodeShared& shared;
  Workers& workers;
  Controller& controller;
  Upgrader& upgrader;
  UpkeepServices& upkeep;
  const Leaders& leaders;
  const UserRegistry& users;
  const std::atomic<bool>& draining;
  const std::atomic<uint64_t>& memory_peak_bytes;
  MonoTime started;
};

// Makes the service of one worker's loop. `kv` must belong to the same loop.
std::unique_ptr<api::AdminService> make_admin_service(const AdminParts& parts, size_t worker, api::KvService& kv);

}  // namespace flux::node
