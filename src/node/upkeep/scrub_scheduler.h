// Compares the replicas of one group at a time, while this node leads group 0, and reports the hashes to the
// controller. The next leader finds the due groups in the cluster state.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>

#include "env/scoped_timer.h"
#include "node/upkeep/parts.h"
#include "node/upkeep/scrub_messages.h"

namespace flux::node::scrub {

// Sends a call to a node, which may be this one. Answers in a later turn.
using SendCall = std::function<void(NodeId node, const Call& call, api::CallDone done)>;

// Owned by the loop of group 0; not thread-safe.
class Scheduler {
 public:
  Scheduler(const UpkeepParts& parts, SendCall send);

  // Looks for a due group soon.
  void wake();

 private:
  struct Round {
    ctrl::ReportScrub report;
    bool was_requested = false;
    MonoTime began;
    std::map<NodeId, MonoTime> awaited;  // the members without a final answer, and when each one last made progress
    size_t calls_open = 0;
  };
  // Shared with callbacks, which compare it with round_.
  using RoundPtr = std::shared_ptr<Round>;

  const ClusterState& cluster() const { return *parts_.controller.cluster_state(); }
  const api::ScrubRecord& record_of(GroupId group) const;
  void on_timer();
  bool is_due(const api::ScrubRecord& record) const;
  std::optional<GroupId> next_group() const;
  void begin(GroupId group);
  void poll();
  void on_finding(NodeId node, const Result<std::string>& answer);
  void report();
  void end(const Status& status);

  const UpkeepParts parts_;
  const SendCall send_;
  env::Loop& loop_;
  env::ScopedTimer timer_;
  std::optional<MonoTime> leads_since_;
  RoundPtr round_;
  std::map<GroupId, MonoTime> failed_until_;
  size_t failures_ = 0;  // chooses the voter that is asked to begin
};

}  // namespace flux::node::scrub
