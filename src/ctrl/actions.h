// Actions: the work that is due now. The leaders of the groups that they name do CopyShard, ChangeMembers,
// UndoMembers and SwitchOver; the controller's leader proposes the others as commands. They follow from the state
// alone, so a new leader goes on where the old one stopped, and asking again does no harm. Pure.
#pragma once

#include <variant>
#include <vector>

#include "ctrl/state.h"

namespace flux::ctrl {

// Let the destination group stage a copy of the shard. It answers with ReportProgress. It drops the copy when no open
// step of the plan moves the shard to it any more.
struct CopyShard {
  PlanId plan;
  uint32_t step = 0;
  MoveShard move;
  bool operator==(const CopyShard&) const = default;
};

// Propose HandOver for the step: the state would accept it.
struct ProposeHandOver {
  PlanId plan;
  uint32_t step = 0;
  bool operator==(const ProposeHandOver&) const = default;
};

// Let the group change its members. It answers with ReportGroup, or with ReportProgress while it works and when it
// fails.
struct ChangeMembers {
  PlanId plan;
  uint32_t step = 0;
  ChangeReplica change;
  bool operator==(const ChangeMembers&) const = default;
};

// Take back a change of members that has begun: remove the node that was to be added. Answered with ReportGroup, or
// with ReportProgress in phase kUndone.
struct UndoMembers {
  PlanId plan;
  uint32_t step = 0;
  ChangeReplica change;
  bool operator==(const UndoMembers&) const = default;
};

// Propose Rebalance: some shards are not in the group, or some replicas not on the node, where they should be.
struct ProposeRebalance {
  bool shards = false;
  bool replicas = false;
  bool operator==(const ProposeRebalance&) const = default;
};

// Propose Join for `count` groups of `replicas` replicas each: the cluster has more cores than its groups keep busy.
struct ProposeGroups {
  uint32_t count = 0;
  uint32_t replicas = 0;
  bool operator==(const ProposeGroups&) const = default;
};

// Let the group tell by ReportProgress whether its next voters have caught up. With `is_due`: let it exchange its
// voters, and answer with ReportGroup.
struct SwitchOver {
  PlanId plan;
  uint32_t step = 0;
  SwitchVoters exchange;
  bool is_due = false;
  bool operator==(const SwitchOver&) const = default;
};

using Action =
    std::variant<CopyShard, ProposeHandOver, ChangeMembers, UndoMembers, ProposeRebalance, ProposeGroups, SwitchOver>;

// The actions of plans come in the order of plans and their steps. Work under way comes before work that could begin.
std::vector<Action> next_actions(const State& state);

// Returns why an open step cannot go on, for people to read. OK if the step only waits for its turn.
Status awaits(const State& state, const Step& step);

}  // namespace flux::ctrl
