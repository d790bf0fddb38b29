// Changes the shards of a group that this node leads, and reports to the controller.
//
// Owned by the group's worker; not thread-safe.
#pragma once

#include <functional>
#include <memory>
#include <set>

#include "base/lifetime.h"
#include "ctrl/command.h"
#include "kv/shard_command.h"
#include "node/control/reconciler_host.h"
#include "node/replica/replica.h"

namespace flux::node {

class GroupActions {
 public:
  GroupActions(ReconcilerHost& host, Replica& replica, std::function<void()> on_caught_up)
      : host_(host), replica_(replica), on_caught_up_(std::move(on_caught_up)) {}

  bool leads() const { return replica_.leads_with_newest_state(); }
  // Proposes a change of the group's shards. `applied`: the change was committed, and had an effect.
  using Proposed = absl::AnyInvocable<void(const Status&, bool applied)>;
  void propose(const kv::ShardCommand& command, Proposed done);
  // Reports to the controller. Returns false, and reports nothing, if a report of the same kind is under way, or while
  // the controller has just refused one.
  bool report(ctrl::CommandBody body);
  bool may_report() const { return host_.loop().now() >= refused_until_; }
  // Whether the cluster state is at least as new as that of all earlier leaders. If that is not known, finds out, and
  // then calls `on_caught_up`.
  bool has_caught_up();
  // Whether the state machine is in the middle of an entry. If so, calls `on_caught_up` after it.
  bool waits_for_entry();

 private:
  ReconcilerHost& host_;
  Replica& replica_;
  const std::function<void()> on_caught_up_;
  Term caught_up_in_;
  bool is_catching_up_ = false;
  bool waits_for_entry_ = false;
  std::set<size_t> reporting_;  // the kinds of reports that are on their way to the controller
  MonoTime refused_until_;
  Lifetime lifetime_;
};

}  // namespace flux::node
