// Asks the leaders of all groups about their standbys, and does what a change of the mode or a switchover needs before
// the controller gets it. Owned by the loop of group 0.
#pragma once

#include "node/upkeep/parts.h"

namespace flux::node {

class ReplicationService final : public UpkeepService {
 public:
  explicit ReplicationService(const UpkeepParts& parts) : parts_(parts) {}

  void status(api::ReplicationDone done);
  // An error: the command must not be proposed. `done` may be called at once.
  void prepare(const ctrl::Command& command, api::AdminDone done);

  void on_peer_call(NodeId from, std::string request, api::CallDone done) override;

 private:
  // Answers with the groups that the workers from `next` on lead.
  void add_led_groups(size_t next, std::vector<api::GroupReplication> groups, api::CallDone done);
  void force_controller(const ctrl::SetMode& mode, api::CallDone done);
  void call(NodeId node, std::string request, api::CallDone done);

  const UpkeepParts parts_;
};

}  // namespace flux::node
