// Transfers the leadership of a replica, and knows whether this node is fit for it (docs/design/0009-late-disks.md).
//
// Owned by one worker; not thread-safe.
#pragma once

#include <map>
#include <optional>

#include "api/admin_service.h"
#include "node/replica/apply_queue.h"
#include "node/replica/replica_log.h"

namespace flux::node {

class Leadership {
 public:
  // The references must outlive the object.
  Leadership(ReplicaContext& replica, const ReplicaLog& log, const ApplyQueue& committed, const ReadAhead& ahead)
      : replica_(replica), host_(replica.host()), log_(log), committed_(committed), ahead_(ahead) {}

  // Transfers leadership to `target`; kNobody: to the follower that is furthest along.
  void transfer(NodeId target, api::AdminDone done);
  void on_result(const raft::TransferResult& result);
  void fail_all(const Status& why);

  // Whether entries have been waiting for this node's disk for a long time.
  bool is_log_stuck(MonoTime now) const;
  // The same for entries and reads that wait for the disk of the engine.
  bool is_engine_stuck(MonoTime now) const;
  // One of both, or the node's disk is short.
  bool is_disk_late(MonoTime now) const {
    return host_.admission().is_disk_short() || is_log_stuck(now) || is_engine_stuck(now);
  }
  // Its disk is late, or it could not change the group as the controller decides.
  bool should_not_lead(MonoTime now) const { return is_disk_late(now) || host_.admission().lacks_controller(); }
  // Whether the group would not have to wait for this node if it led: its state machine and its disk keep up.
  bool is_fit(MonoTime now) const;
  // Lets another node lead, if that helps. REQUIRES: the replica runs, and should_not_lead().
  void give_way(MonoTime now);

 private:
  raft::Core& core() const { return replica_.core(); }

  ReplicaContext& replica_;
  ReplicaHost& host_;
  const ReplicaLog& log_;
  const ApplyQueue& committed_;
  const ReadAhead& ahead_;
  std::map<uint64_t, api::AdminDone> transfers_;  // by ticket
  std::optional<MonoTime> disk_was_late_;         // at the last give_way()
  MonoTime give_way_not_before_;
  size_t successors_tried_ = 0;
};

}  // namespace flux::node
