// Finds out which versions the nodes of the cluster support, and raises the cluster version.
//
// Finalizing has three steps: all nodes tell their versions and try their disks, all nodes pin the new one, and the
// controller commits it. Any node can lead through them, and each step may be repeated. So no state is kept in between.
//
// Owned by the loop of group 0's worker; not thread-safe.
#pragma once

#include "api/admin_service.h"
#include "node/control/controller.h"
#include "node/worker.h"

namespace flux::node {

class Upgrader {
 public:
  // All references must outlive the object, and the object must outlive the running of the loops.
  Upgrader(NodeShared& shared, Workers& workers, Controller& controller)
      : shared_(shared), workers_(workers), worker_(workers.owner(kControlGroup)), controller_(controller) {}

  // See api::AdminService.
  void status(api::UpgradeDone done);
  void finalize(api::AdminDone done);

  // Carries out a VersionCall on this node.
  using Answered = absl::AnyInvocable<void(VersionReply)>;
  void answer(const VersionCall& call, Answered done);
  // Pins the version of the newest cluster state. The founders of a new cluster get their pin in this way.
  void follow_cluster_version();

 private:
  using Surveyed = absl::AnyInvocable<void(api::UpgradeStatus)>;
  // Sends the call to all nodes, and waits a limited time for their answers.
  void survey(const VersionCall& call, Surveyed done);
  // Tries until `deadline`. `done` is never called if the node does not answer.
  void ask(NodeId node, const VersionCall& call, MonoTime deadline, Answered done);
  // Adds the replicas of the workers from `next` on, each on its own loop.
  void add_replicas(size_t next, VersionReply reply, Answered done);
  void pin_and_commit(api::AdminDone done);

  NodeShared& shared_;
  Workers& workers_;
  Worker& worker_;
  Controller& controller_;
  bool waits_for_space_ = false;
};

}  // namespace flux::node
