// The parts of a node that the services in this folder use. They outlive the services.
#pragma once

#include "node/control/controller.h"
#include "node/control/leaders.h"
#include "node/router.h"
#include "node/worker.h"

namespace flux::node {

struct UpkeepParts {
  NodeShared& shared;
  Workers& workers;
  Controller& controller;
  Router& router;  // of the worker of group 0
  const Leaders& leaders;

  // The services run on the loop of this worker.
  Worker& home() const { return workers.owner(kControlGroup); }
  // Returns a callback for any loop, which calls `done` on the loop of home().
  api::CallDone back_home(api::CallDone done) const {
    return [&loop = home().loop(), done = std::move(done)](Result<std::string> answer) mutable {
      loop.post([done = std::move(done), answer = std::move(answer)]() mutable { done(std::move(answer)); });
    };
  }
};

// Answers calls, from a tool through api::AdminService::call() or from the same service of another node. Owned by the
// loop of group 0.
class UpkeepService {
 public:
  virtual ~UpkeepService() = default;
  // NOLINTBEGIN(performance-unnecessary-value-param): services keep the request
  virtual void on_call(std::string /*request*/, api::CallDone done) { done(unknown()); }
  virtual void on_peer_call(NodeId /*from*/, std::string /*request*/, api::CallDone done) { done(unknown()); }
  // NOLINTEND(performance-unnecessary-value-param)
  // Called after each change of the cluster state.
  virtual void on_cluster_state() {}

 private:
  static Status unknown() { return {ErrorCode::kUnsupported, "the service takes no such call"}; }
};

class MonitorService;
class ReplicationService;

struct UpkeepServices {
  std::unique_ptr<UpkeepService> backup;
  std::unique_ptr<UpkeepService> restore;
  std::unique_ptr<UpkeepService> recovery;
  std::unique_ptr<UpkeepService> scrub;
  std::shared_ptr<ReplicationService> replication;  // shared only so that this header need not define it
  std::shared_ptr<MonitorService> monitor;          // likewise
  std::unique_ptr<UpkeepService> quotas;
};

std::unique_ptr<UpkeepService> make_backup_service(const UpkeepParts& parts);
std::unique_ptr<UpkeepService> make_restore_service(const UpkeepParts& parts);
std::unique_ptr<UpkeepService> make_recovery_service(const UpkeepParts& parts);
std::unique_ptr<UpkeepService> make_scrub_service(const UpkeepParts& parts);
std::unique_ptr<UpkeepService> make_quota_service(const UpkeepParts& parts);

// Calls a service of another node, on the loop of home(). `done` gets kUnavailable if there is no answer in time.
void call_peer(const UpkeepParts& parts, NodeId node, PeerMessage type, std::string_view request, Micros timeout,
               api::CallDone done);

}  // namespace flux::node
